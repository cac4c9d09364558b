# A production site that uses every block of the inventory. Copy it, put in your values, and remove what you don't have.
#
#   pveha check --no-connect inventories/example-prod.yml     validates this file, and contacts nothing
#   pveha check prod.yml                                      compares it with the cluster
#   pytest --inventory prod.yml -m readiness                  runs the tests that only read
#   pytest --inventory prod.yml -m destructive                causes faults, and needs the consent below
#
# docs/reference/inventory.md explains every key. Durations need a unit ("30 s", "5 min", "2 h",
# "90 days"). Paths are relative to this file. For a secret, name only its source:
#   env:NAME        an environment variable (Jenkins: withCredentials)
#   file:PATH       a file that only you may read (mode 0600)
#   cmd:COMMAND     the output of a command, run without a shell: cmd:sops -d --extract '["bmc"]' secrets.yml
# All addresses and host names in this file are reserved for documentation.

site:
  name: example-prod          # reports go to reports/example-prod/
  version: "9.1"              # the version that you expect, in quotes; a run warns if a node has another
  # notify: [/usr/local/bin/tell-team]   # called before each loss of a node; PVEHA_NODE and PVEHA_FAULT say which
  # notify_verdict: true                 # also called at the end of a run, with PVEHA_VERDICT

cluster:
  name: prod1                 # as `pvecm status` shows it; a run stops if the cluster has another name
  api:
    # Name at least two nodes, because tests take nodes down. The default port is 8006.
    endpoints: ["192.0.2.11", "192.0.2.12", "192.0.2.13:8006"]
    token_id: pveha@pve!acceptance
    token_secret: env:PVEHA_TOKEN_SECRET
    ca_file: keys/pve-root-ca.pem   # a copy of /etc/pve/pve-root-ca.pem; or use fingerprints instead:
    # fingerprints:
    #   "192.0.2.11": "5A:0C:…"     # SHA-256, as `pvenode cert info` prints it; one for each endpoint

# Use the nodes' names in Proxmox VE. Tests cut a node's power through its bmc, pdu or operator. If it has none of
# these, they cut it off the network instead.
nodes:
  pve1:
    address: 192.0.2.11       # preferably on a network that no test cuts
    room: room-a              # failure domain
    feed: [feed-a, feed-b]    # the node has two power supplies, and needs only one
    # &ssh and &bmc are YAML anchors. The other nodes reuse these settings with *ssh and *bmc.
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
      # The run compares this before each power command, so that it never switches off the wrong machine.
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
    # Switched outlets also cut the BMC's power. Each command is a list of words, and runs without a shell.
    pdu:
      "off": [/usr/local/bin/pdu, "--outlets", "7,8", "off"]
      "on": [/usr/local/bin/pdu, "--outlets", "7,8", "on"]
      status: [/usr/local/bin/pdu, "--outlets", "7,8", "status"]
      timeout: 30 s
      # If the test machine fails, another node switches the outlets on with these commands. During the fault, that
      # node keeps the secret in a file that only root can read. The file's path replaces {secret}.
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
      # system: blade3                   # the system's id, if one Redfish service manages several machines
      fingerprint: "0F:1E:2D:3C:4B:5A:69:78:87:96:A5:B4:C3:D2:E1:F0:0F:1E:2D:3C:4B:5A:69:78:87:96:A5:B4:C3:D2:E1:F0"
    # This person pulls the power cables. The run asks on its terminal, and through the command in `page`.
    operator:
      who: data centre hands
      contact: "+49 30 555 0100"
      answer_within: 15 min
      page: [/usr/local/bin/page, "--to", hands]

# Give each network its cidr, or its interface if that has the same name on all nodes. Name its physical switches, so
# that the tests can find a single point of failure, and imitate the loss of a switch.
networks:
  corosync0: {cidr: 203.0.113.0/26, switch: sw-ring0}
  corosync1: {cidr: 203.0.113.64/26, switch: sw-ring1}
  ceph_public: {cidr: 203.0.113.128/26, switch: [sw-stor1, sw-stor2]}   # a bond over two switches
  ceph_cluster: {cidr: 203.0.113.192/26, switch: [sw-stor1, sw-stor2]}
  guest: {interface: vmbr0, switch: [sw-prod1, sw-prod2]}
  migration: {interface: bond1, switch: [sw-stor1, sw-stor2]}
  bmc: {cidr: 198.51.100.0/24, switch: sw-oob}

# An operator can really unplug a switch. Without one, packet filters on the nodes only imitate its loss.
switches:
  sw-ring0:
    operator: {who: data centre hands, contact: "+49 30 555 0100", page: [/usr/local/bin/page, "--to", hands]}

# Name the UPS of each power feed. A check reports two feeds that share one.
feeds:
  feed-a: {ups: ups-1}
  feed-b: {ups: ups-2}

# Each run tests the guests that are under HA when it starts.
find_guests:
  tier: silver
  rules:
    - {tag: shop, tier: gold, ha: true}

# List a guest only to add details, such as the probes that show whether it responds.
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
    canary: true                          # tests write into this guest through its agent, to measure lost writes
    canary_folder: /var/tmp               # a folder on the disk that you want to test
    probes:
      - tcp: {host: 192.0.2.104, port: 80}
      - agent: true
  - {id: "vm:111", name: fw1, tier: gold, ha: false, probes: [{tcp: {host: 192.0.2.111, port: 443}}]}
  - {id: "vm:112", name: fw2, tier: gold, ha: false, probes: [{tcp: {host: 192.0.2.112, port: 443}}]}

test_guests: {ids: [9100, 9139]}  # small VMs that a run creates, tests and removes
production: all                   # how often your own guests may crash: spare (never), once or all

# Several guests provide a service at one address. The run measures its downtime during every fault.
services:
  firewall:
    members: ["vm:111", "vm:112"]
    probes:
      - tcp: {host: 192.0.2.110, port: 443}
    rto: 10 s

# A measurement passes only if its whole error interval meets the objective. If only a part does, it is inconclusive.
objectives:
  tiers:
    gold: {rto: 7 min, rpo: 0 s, write_stall: 60 s}
    silver: {rto: 10 min, rpo: 20 min, write_stall: 2 min}
  # These override the tiers for one test. The key is the test function's name without `test_`.
  scenarios:
    power_loss_of_one_node:
      gold: {rto: 8 min}
  alert_within: 2 min         # from a failure until its alert
  restore_rto: 1 h            # from the start of a restore until the copy responds
  fence_margin: 20 s          # shortest time between a node's death and the takeover of its guests
  rtt: 5 ms                   # longest round trip between rooms, for 99 of 100 pings
  fence_path: 10 s            # how long a BMC may take to respond to another node
  settle: 20 min              # how long the cluster may take to return to its earlier state after a fault

# If you leave out one of these blocks, its tests are listed as not applicable.
ceph:
  pools: [vm-ssd]             # default: all pools
  failure_domain: host
  load: {rate: 100, block_size: 16 KiB} # writes during a rebuild; needs `load` in consent.faults
  # stretch_tiebreaker: mon-c # stretch mode only

backup:
  storage: pbs1               # storage of type pbs in PVE
  tiers: [gold, silver]
  max_age: 26 h
  pbs:                        # access to the server, to read each backup's owner and verification
    server: pbs.example
    port: 8007
    datastore: main
    namespace: prod1
    token_id: pveha@pbs!acceptance
    token_secret: file:keys/pbs-token
    ca_file: keys/pbs-ca.pem  # or fingerprint
    # confirmed_outside: J. Doe, 2026-02-15   # who checked that it isn't a guest here, if the nodes can't tell
  restore:                    # tests restore a copy that reaches no other machine, and remove it afterwards
    ids: [9000, 9099]         # VMIDs for the copies; only free ones are used
    storage: vm-ssd           # default: each guest's own; a copy on another one times no boot
    node: pve3
    live: true
    checksum_file: /srv/canary/fixed.bin
    # budget: 2 h             # each run restores as many guests as fit into this time
    # check_inside: true      # warn of failed units and closed ports in the copy
    # whole_tiers: {gold: 4 h}

storages:                     # NFS, iSCSI and shared LVM storages to test, by their names in Proxmox VE
  vm-nfs:
    redundant: true           # you confirm that it survives the loss of any one machine, switch or cable

quorum_device:
  host: qnetd.example         # never a guest of this cluster
  port: 5403
  algorithm: lms              # ffsplit for even node counts, lms for odd ones
  room: room-d
  switch: sw-oob

replication:                  # ZFS replication jobs
  guests: ["ct:103"]
  max_age: 30 min             # twice the jobs' interval
  manual_failover: false      # set it to true if people move the guests to the other room, and list their steps:
  # steps:
  #   - {name: decide, text: "decide with the manager on duty that room-a is lost (chapter 4)", within: 15 min}
  #   - {name: release, text: "on pve2 type: ha-manager rules remove stay-in-a"}
  #   - {name: return, text: "put the rule back (chapter 6)", back: true}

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
  cluster: prod1              # must equal cluster.name
  # `pveha check -v` prints this checksum of the nodes' names. Adding or removing a node voids the consent.
  node_digest: sha256:9e0ff8973b9ffcb27710733cb2fba78fe6679b65e61e380704a7294eef2ed3b6
  granted_by: Head of Operations
  ticket: CHG-2026-0117
  purpose: night              # allows any test; acceptance and quick allow that preset, and update allows `pveha update`
  scope: covering             # the largest --scope
  not_before: 2026-03-07T20:00:00+01:00
  not_after: 2026-03-08T04:00:00+01:00
  faults: [power, process, network, guest, maintenance]   # `pveha plan --consent` prints those that a run needs
  targets: [pve2, pve3, "vm:101", "vm:104"]               # or: all
  site_reset: false           # true allows tests that may reset the whole cluster
  combined: false             # true allows a second fault while the site recovers from the first
  production: all             # your guests may crash; without this line, they never do
  after_first_loss: ask       # on the first run, ask a person after the first loss of a node
  never_touch:
    guests: ["vm:900"]        # no fault may hit these guests or their nodes; they needn't be listed above
    nodes: [pve1]
  # approval:                 # with this block, a second person must sign the plan: pveha plan, pveha approve
  #   file: plan.json.approval
  #   allowed_signers: approvers

evidence:
  signing_key: keys/evidence_ed25519   # a private key with mode 0600, the public key of one in ssh-agent, or a secret's source
  signer: acceptance@example.org
  operator: J. Doe
  approver: Head of Operations
  # timestamp:                # an authority that confirms when the evidence existed (RFC 3161)
  #   url: http://tsa.example.org
  #   ca: keys/tsa-root.pem

# A waiver skips a test that is known to fail. It needs a reason, an owner and an expiry date.
waivers:
  - test: suites/storage/test_maintenance_plus_loss.py::test_loss_while_a_node_is_off_for_work
    reason: three hosts only, a fourth is ordered
    owner: Platform team
    expires: 2026-06-30

# Raise or lower a finding's level. `pveha explain CODE` prints these lines, and the report shows the reason.
levels:
  versions: {level: fail, reason: our change rules forbid mixed versions}

# This site is real, because the file has no `simulator` block.
