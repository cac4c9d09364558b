# The simulated site of `pveha demo --night`: three nodes with Ceph, NFS, replicated ZFS and a Proxmox Backup Server.
# Nothing real is touched.
#
#   pytest --inventory inventories/sim-hyperconverged.yml -m destructive
#
# Every key is explained in docs/reference/inventory.md. A real site is described in example-prod.yml.

# Reports go to reports/sim-hyperconverged/.
site:
  name: sim-hyperconverged
  probes_per_second: 4  # how often each guest is probed around a fault; the default is 10

# A real cluster also needs `api`. Here, the simulator supplies the addresses and the token.
cluster:
  name: pveha-hyper

# Each node is in a failure domain of its own. The simulator supplies addresses, SSH and BMCs.
nodes:
  pve1: {room: a}
  pve2: {room: b}
  pve3: {room: c}

# Name each network's switch, so that a check can tell whether one switch could take all nodes down.
networks:
  corosync0: {interface: eno1, switch: sw-1}
  corosync1: {interface: eno2, switch: sw-2}

# These HA guests are tested. The run writes into each `canary`, to measure lost and stalled writes.
guests:
  - {id: "vm:101", name: shop-web, tier: gold, canary: true, preferred_node: pve1}
  - {id: "vm:102", name: shop-batch, tier: silver, preferred_node: pve1}
  - {id: "vm:103", name: shop-db, tier: gold, canary: true, preferred_node: pve2}
  - {id: "vm:104", name: reports, tier: silver, preferred_node: pve2}
  - {id: "vm:105", name: mail, tier: gold, canary: true, preferred_node: pve3}
  - {id: "vm:106", name: wiki, tier: silver, preferred_node: pve3}

# The run creates small test guests, and migrates the others away before it breaks their node.
test_guests: {ids: [9100, 9139]}
production: spare

# This block switches the tests of Ceph on. It can be empty, because the run reads the details from Ceph.
ceph: {}

# Tests may cut this NFS storage off. `redundant` declares that it has no single point of failure.
storages:
  vault: {redundant: true}

# The silver guests are on ZFS, and are replicated to another node.
replication:
  max_age: 30 min

# A restored copy gets a VMID from this range. It boots on a closed bridge, and the run removes it afterwards.
backup:
  storage: pbs1
  restore:
    ids: [9000, 9009]
    checksum_file: /srv/fixed.bin

# A measurement passes only if its whole error interval meets the objective.
objectives:
  tiers:
    gold: {rto: 6 min}
    silver: {rto: 8 min, rpo: 20 min} # the RPO limits the writes that a failover to a replica may lose
  restore_rto: 15 min
  settle: 20 min

# There is no signing_key, because the demo signs with a throw-away key.
evidence:
  operator: demo
  signer: demo@pveha.invalid

# This block makes the site simulated.
simulator:
  seed: 1
  boot_seconds: 90 # with a slower boot, a reset of all nodes would miss the RTO of 6 min
  version: "9.1.9"
  links: 2 # corosync links, each on its own NIC
  bonds: # each node has this bond, so guests survive the loss of a NIC
    bond0: {members: [eno3, eno4], mode: active-backup, carries: [guest]}
  defects: [] # flaws to plant in the site; `pveha sim defects` lists them, e.g. [osd-flaps]
  ceph:
    fill: 0.01     # little data, so that a rebuild ends within the test
    down_out: 2 min # Ceph's default is 10 min
  storages:
    vault: {type: nfs}
    local-zfs: {type: zfs}
  guests:
    - {id: "vm:102", storage: local-zfs}
    - {id: "vm:104", storage: local-zfs}
    - {id: "vm:105", storage: vault}
    - {id: "vm:106", storage: local-zfs}
    # This guest isn't under HA, and no test is aimed at it. The run still checks that it isn't harmed.
    - {id: "vm:107", name: build-box, node: pve3, ha: false}
  replication:
    - {guest: "vm:102", target: pve2, minutes: 1}
    - {guest: "vm:104", target: pve3, minutes: 1}
    - {guest: "vm:106", target: pve1, minutes: 1}
  # These rules keep each replicated guest on the nodes that have its disk or its replica.
  rules:
    on-102: {affinity: node, guests: ["vm:102"], nodes: {pve1: 2, pve2: 1}, strict: true}
    on-104: {affinity: node, guests: ["vm:104"], nodes: {pve2: 2, pve3: 1}, strict: true}
    on-106: {affinity: node, guests: ["vm:106"], nodes: {pve3: 2, pve1: 1}, strict: true}
