# A production site, every block of the inventory in use. Copy it, replace what is yours, remove what you do not have.
#
#   pveha check --no-connect inventories/example-prod.yml     is it valid? (opens this file and nothing else)
#   pveha check my-site.yml                                   and does the site answer as described?
#   pytest --inventory my-site.yml -m readiness               look, break nothing
#   pytest --inventory my-site.yml -m destructive             in the maintenance window, with consent (below)
#
# Every key with its default: docs/reference/inventory.md. Durations carry their unit ("30 s", "5 min", "2 h",
# "90 days"). Paths are relative to this file. Secrets are never written here, only where they come from:
#   env:NAME        an environment variable (Jenkins: withCredentials)
#   file:PATH       a file that only you may read (mode 0600)
#   cmd:COMMAND     the output of a command, run without a shell: cmd:sops -d --extract '["bmc"]' secrets.yml
# Addresses here are from RFC 5737 and names end in .example, so nothing answers.

# ---------------------------------------------------------------------------------------------------------- the site
site:
  name: example-prod          # reports go to reports/example-prod/
  version: "9.1"              # what you believe to run; in quotes. The gate compares it with every node
  # notify: [/usr/local/bin/tell-team]   # called before each loss of a node; PVEHA_NODE and PVEHA_FAULT say which
  # notify_verdict: true                 # also called at the end of a run, with PVEHA_VERDICT

# ------------------------------------------------------------------------------------------------------- the cluster
cluster:
  name: prod1                 # as `pvecm status` shows it; a run stops if the live cluster calls itself otherwise
  api:
    # two or more, for a test takes one of them away. The port is 8006 unless said
    endpoints: ["192.0.2.11", "192.0.2.12", "192.0.2.13:8006"]
    token_id: pveha@pve!acceptance
    token_secret: env:PVEHA_TOKEN_SECRET
    ca_file: keys/pve-root-ca.pem   # a copy of /etc/pve/pve-root-ca.pem, or in its place:
    # fingerprints:
    #   "192.0.2.11": "5A:0C:…"     # SHA-256, as `pvenode cert info` prints it; one for each endpoint

# --------------------------------------------------------------------------------------------------------- the nodes
# By the name PVE gives them. Tests lose a node by its bmc, pdu or operator. A node without any is isolated instead,
# and no power is cut.
nodes:
  pve1:
    address: 192.0.2.11       # management network; better not one that a test cuts
    room: room-a              # failure domain
    feed: [feed-a, feed-b]    # power feeds: two supplies, one of them is enough
    # an anchor (&) keeps what all nodes share in one place; the others take it over with <<: *name
    ssh: &ssh
      user: root
      port: 22
      key_file: keys/pveha_ed25519
      known_hosts: keys/known_hosts        # unknown or changed host keys are refused
      jump: pveha@bastion.example:22       # optional; never a node of this cluster
    bmc:
      <<: &bmc
        driver: ipmi                       # or redfish, with fingerprint or ca_file
        port: 623
        user: pveha
        password: file:keys/bmc-password
        cipher: 17                         # 3 on old boards
        privilege: OPERATOR                # enough to switch power
      address: 198.51.100.11
      # so that power is never cut at another machine's BMC
      identity: {mac: "02:00:5e:10:00:01", guid: 31303043-534d-2500-90d8-7a1b2c3d4e01}
  pve2:
    address: 192.0.2.12
    room: room-b
    feed: feed-b
    ssh: *ssh
    bmc:
      <<: *bmc
      address: 198.51.100.12
      identity: {confirmed_by: "j.doe, locator LED seen 2026-02-20"}   # for boards that hide their identity
    # switched outlets: a true loss of power, of the BMC too. Lists of words, run without a shell
    pdu:
      "off": [/usr/local/bin/pdu, "--outlets", "7,8", "off"]
      "on": [/usr/local/bin/pdu, "--outlets", "7,8", "on"]
      status: [/usr/local/bin/pdu, "--outlets", "7,8", "status"]
      timeout: 30 s
      # how another node, with a way to the PDU, switches them on when nobody is left here. What `secret` refers to lies there
      # meanwhile, for root alone; its path replaces {secret}
      from_nodes:
        "on": [curl, --silent, --fail, --max-time, "10", --config, "{secret}", --data, "on=7,8", "https://pdu1.example/outlets"]
        status: [curl, --silent, --fail, --max-time, "10", --config, "{secret}", "https://pdu1.example/outlets"]
        secret: file:secrets/pdu1-curl
  pve3:
    address: 192.0.2.13
    room: room-c
    feed: feed-a
    ssh: {user: root, key_file: keys/pveha_ed25519, host_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIExampleExampleExampleExampleExampleExample00"}
    bmc:
      driver: redfish
      address: bmc3.example
      port: 443
      user: pveha
      password: cmd:pass show example/bmc3
      # system: blade3                   # its id, where one service manages several machines
      fingerprint: "0F:1E:2D:3C:4B:5A:69:78:87:96:A5:B4:C3:D2:E1:F0:0F:1E:2D:3C:4B:5A:69:78:87:96:A5:B4:C3:D2:E1:F0"
    # a hand on the cord, asked for on the terminal and, by `page`, wherever they are
    operator:
      who: data centre hands
      contact: "+49 30 555 0100"
      answer_within: 15 min
      page: [/usr/local/bin/page, "--to", hands]

# ------------------------------------------------------------------------------------------------------ the networks
# What each runs over (cidr, or the interface if all nodes name it alike) and the physical switch it goes through:
# so that a common cause is found, and a test knows what it cuts.
networks:
  corosync0: {cidr: 203.0.113.0/26, switch: sw-ring0}
  corosync1: {cidr: 203.0.113.64/26, switch: sw-ring1}
  ceph_public: {cidr: 203.0.113.128/26, switch: [sw-stor1, sw-stor2]}   # a bond over two switches
  ceph_cluster: {cidr: 203.0.113.192/26, switch: [sw-stor1, sw-stor2]}
  guest: {interface: vmbr0, switch: [sw-prod1, sw-prod2]}
  migration: {interface: bond1, switch: [sw-stor1, sw-stor2]}
  bmc: {cidr: 198.51.100.0/24, switch: sw-oob}

# Who takes a switch off the network by hand, and puts it back: what filters on the nodes cannot play. Only where named.
switches:
  sw-ring0:
    operator: {who: data centre hands, contact: "+49 30 555 0100", page: [/usr/local/bin/page, "--to", hands]}

# What keeps each power feed alive: so that two feeds on one UPS are found.
feeds:
  feed-a: {ups: ups-1}
  feed-b: {ups: ups-2}

# -------------------------------------------------------------------------------------------------------- the guests
# Each run tests the guests that are under HA then.
find_guests:
  tier: silver
  rules:
    - {tag: shop, tier: gold, ha: true}

# Those about which there is more to say, such as how to see from outside that they answer.
guests:
  - id: "vm:101"
    name: shop-web
    tier: gold
    preferred_node: pve1
    probes:
      - http: {url: "https://shop.example/health", expect: 200}
      - icmp: {host: 192.0.2.101}
  - id: "vm:102"
    name: shop-db
    tier: gold
    preferred_node: pve2
    probes:
      - tcp: {host: 192.0.2.102, port: 5432}
      - command: {run: [pg_isready, --host, 192.0.2.102]}   # a program on this machine asks the database
      - agent: true                       # the QEMU guest agent, through the API
  - id: "ct:103"
    name: wiki
    tier: silver
    preferred_node: pve3
    probes:
      - tcp: {host: wiki.example, port: 443}
  - id: "vm:104"
    name: canary
    tier: gold
    canary: true                          # made for tests: they write into it, by its guest agent
    canary_folder: /var/tmp               # where: on the disk whose writes matter
    probes:
      - tcp: {host: 192.0.2.104, port: 80}
      - agent: true
  - {id: "vm:111", name: fw1, tier: gold, ha: false, probes: [{tcp: {host: 192.0.2.111, port: 443}}]}
  - {id: "vm:112", name: fw2, tier: gold, ha: false, probes: [{tcp: {host: 192.0.2.112, port: 443}}]}

test_guests: {ids: [9100, 9139]}  # small VMs that a run creates, tests and removes
production: all                   # how often your own guests may crash: spare (never), once or all

# What several guests provide at one address. Every fault measures its downtime.
services:
  firewall:
    members: ["vm:111", "vm:112"]
    probes:
      - tcp: {host: 192.0.2.110, port: 443}
    rto: 10 s

# ---------------------------------------------------------------------------------------------------- the objectives
# A measurement is accepted only if its whole error bar meets these; across the line it is inconclusive.
objectives:
  tiers:
    gold: {rto: 4 min, rpo: 0 s, write_stall: 60 s}
    silver: {rto: 10 min, rpo: 20 min, write_stall: 2 min}
  # other objectives for one test, by its function's name without test_
  scenarios:
    power_loss_of_one_node:
      gold: {rto: 5 min}
  alert_within: 2 min         # from a failure until its alert
  restore_rto: 1 h            # from asking for a restore until the guest answers
  fence_margin: 20 s          # least time between a node's death and the takeover of its guests
  rtt: 5 ms                   # sites in two rooms: round trip between them, 99 of 100; to the quorum device 100 ms
  fence_path: 10 s            # longest time in which a node's BMC answers another node's shell
  settle: 20 min              # after healing, the site must be as it was found within this time

# ------------------------------------------------------------------------------------------------------- what is in scope
# Present = in scope. Absent = the tests that need it are listed as not applicable.
ceph:
  pools: [vm-ssd]             # empty = all
  failure_domain: host
  load: {rate: 100, block_size: 16 KiB} # during a rebuild; needs `load` in consent.faults
  # stretch_tiebreaker: mon-c # stretch mode only

backup:
  storage: pbs1               # storage of type pbs in PVE
  tiers: [gold, silver]
  max_age: 26 h
  pbs:                        # the server itself, to read verify state and owner
    server: pbs.example
    port: 8007
    datastore: main
    namespace: prod1
    token_id: pveha@pbs!acceptance
    token_secret: file:keys/pbs-token
    ca_file: keys/pbs-ca.pem  # or fingerprint
    # confirmed_outside: J. Doe, 2026-02-15   # no guest of this cluster; only where its nodes cannot see that
  restore:                    # restore tests make guests beside the originals, links down, and remove them again
    ids: [9000, 9099]         # numbers for copies: one that is free is taken, and given back
    storage: vm-ssd
    node: pve3
    live: true
    checksum_file: /srv/canary/fixed.bin
    # budget: 2 h             # as many guests in each run as fit, oldest proof first
    # check_inside: true      # warn of failed units and closed ports in the copy
    # whole_tiers: {gold: 4 h}

storages:                     # NFS, iSCSI and shared LVM storages to test, by the name PVE gives them
  vm-nfs:
    redundant: true           # somebody knows that no single machine, switch or cable takes it away

quorum_device:
  host: qnetd.example         # never a guest of this cluster
  port: 5403
  algorithm: lms              # ffsplit for even node counts, lms for odd ones
  room: room-d
  switch: sw-oob

replication:                  # ZFS replication jobs
  guests: ["ct:103"]
  max_age: 30 min             # twice the schedule
  manual_failover: false      # true = people bring guests to the other room; then also what the runbook has them do:
  # steps:
  #   - {name: decide, text: "decide with the manager on duty that room-a is lost (chapter 4)", within: 15 min}
  #   - {name: release, text: "on pve2 type: ha-manager rules remove stay-in-a"}
  #   - {name: return, text: "put the rule back (chapter 6)", back: true}

# -------------------------------------------------------------------------------------------------------- the people
# Each fault must raise an alert here. For Zabbix, Checkmk or a mailbox, name a command that lists the alerts instead.
alerts:
  alertmanager:
    url: http://monitor.example.org:9093
    filter: ['severity=~"critical|warning"']

organisation:
  runbook: runbook.md         # its checksum goes into the evidence
  acknowledged_by: Platform team
  acknowledged_on: 2026-02-15
  on_call: platform-oncall@example.org
  revalidate_every: 90 days

# Without this block, or outside its window, nothing is ever broken on this site.
consent:
  destructive: true
  cluster: prod1              # the very cluster: must be cluster.name again
  # of the nodes' names, as `pveha check -v FILE` prints it: a consent given for three nodes is none for four
  node_digest: sha256:9e0ff8973b9ffcb27710733cb2fba78fe6679b65e61e380704a7294eef2ed3b6
  granted_by: Head of Operations
  ticket: CHG-2026-0117
  purpose: night              # or: quick, for that preset only; update, for `pveha update` only
  scope: covering             # the largest --scope
  not_before: 2026-03-07T20:00:00+01:00
  not_after: 2026-03-08T04:00:00+01:00
  faults: [power, process, network, guest, maintenance]   # also: quorum, storage, restore, saturation
  targets: [pve2, pve3, "vm:101", "vm:104"]               # or: all
  site_reset: false           # true = also what may reset more than its victim
  combined: false             # true = also a second fault while the site recovers from the first
  after_first_loss: ask       # on the first run, ask a person after the first loss of a node; or: continue
  never_touch:
    guests: ["vm:900"]        # also guests that are not listed above; they do not go down with their node either
    nodes: [pve1]
  # approval:                 # present = a second person must sign the plan: pveha plan, pveha approve
  #   file: plan.json.approval
  #   allowed_signers: approvers

evidence:
  signing_key: keys/evidence_ed25519   # private key, mode 0600; public key, if an ssh-agent has the private one; env:, file:, cmd:
  signer: acceptance@example.org
  operator: J. Doe
  approver: Head of Operations
  # timestamp:                # an authority that confirms when the evidence existed (RFC 3161)
  #   url: http://tsa.example.org
  #   ca: keys/tsa-root.pem

# Known, owned, and not for ever.
waivers:
  - test: suites/storage/test_maintenance_plus_loss.py::test_loss_while_a_node_is_off_for_work
    reason: three hosts only, a fourth is ordered
    owner: Platform team
    expires: 2026-06-30

# Findings that count differently here. `pveha explain CODE` prints these lines, and the report shows the reason.
levels:
  versions: {level: fail, reason: our change rules forbid mixed versions}

# There is no `simulator` block: with one, the site would be simulated and nothing real touched.
