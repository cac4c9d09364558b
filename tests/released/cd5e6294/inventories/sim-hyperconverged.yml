# A simulated site with everything at once: three hyperconverged nodes with Ceph, guests on NFS and on replicated ZFS
# besides, and a Proxmox Backup Server. `pveha demo --night` plays it. Nothing real is touched.
#
#   pytest --inventory inventories/sim-hyperconverged.yml -m destructive
#
# Every key is explained in docs/reference/inventory.md. A real site is described in example-prod.yml.

# Which site this is. Reports go to reports/sim-hyperconverged/.
site:
  name: sim-hyperconverged
  probes_per_second: 4  # of each guest, around a fault; ten unless said

# The cluster under test. A real one also needs `api`: the simulator supplies addresses and token here.
cluster:
  name: pveha-hyper

# The hypervisors, each a failure domain of its own. Addresses, SSH and BMCs are supplied by the simulator.
nodes:
  pve1: {room: a}
  pve2: {room: b}
  pve3: {room: c}

# The guests under HA that matter. In those that are made for tests (`canary`) the run writes, and reads back what it
# wrote: lost writes and stalls are measured there. Where each guest's disk lies, the simulator block says.
networks:
  corosync0: {interface: eno1, switch: sw-1}
  corosync1: {interface: eno2, switch: sw-2}

guests:
  - {id: "vm:101", name: shop-web, tier: gold, canary: true, preferred_node: pve1}
  - {id: "vm:102", name: shop-batch, tier: silver, preferred_node: pve1}
  - {id: "vm:103", name: shop-db, tier: gold, canary: true, preferred_node: pve2}
  - {id: "vm:104", name: reports, tier: silver, preferred_node: pve2}
  - {id: "vm:105", name: mail, tier: gold, canary: true, preferred_node: pve3}
  - {id: "vm:106", name: wiki, tier: silver, preferred_node: pve3}

# The run brings small guests of its own, and migrates the others away before it breaks their node.
test_guests: {ids: [9100, 9139]}
production: spare

# Present = in scope. Of Ceph nothing needs to be said: all else is asked of it.
ceph: {}

# The NFS server is two machines, somebody says, and may be cut off.
storages:
  vault: {redundant: true}

# The silver guests lie on ZFS, and go to another node every 15 minutes.
replication:
  max_age: 30 min

# One guest of each tier is restored beside itself: under a number of this range, links down, and removed again.
backup:
  storage: pbs1
  restore:
    ids: [9000, 9009]
    storage: local-lvm
    checksum_file: /srv/fixed.bin

# What is promised. A measurement counts as accepted only if its whole error bar meets these.
objectives:
  tiers:
    gold: {rto: 5 min}
    silver: {rto: 8 min, rpo: 20 min} # what a replica that is started may lack
  restore_rto: 15 min
  settle: 20 min

# Who stands for the result. There is no signing_key: the demo signs with a throw-away key and says so.
evidence:
  operator: demo
  signer: demo@pveha.invalid

# Present = simulated.
simulator:
  seed: 1
  boot_seconds: 90 # after a reset of all nodes, slower ones would miss the RTO of 5 min
  version: "9.1.9"
  links: 2 # of corosync: the cluster outlasts the loss of one
  bonds: # the guests outlast the loss of a network card
    bond0: {members: [eno3, eno4], mode: active-backup, carries: [guest]}
  defects: [] # ways to be broken on purpose; `pveha sim defects` lists them, e.g. [osd-flaps]
  ceph:
    fill: 0.01     # little data, so that a rebuild is seen to its end
    down_out: 2 min # Ceph's own default is 10
  storages:
    vault: {type: nfs}
    local-zfs: {type: zfs}
  guests:
    - {id: "vm:102", storage: local-zfs}
    - {id: "vm:104", storage: local-zfs}
    - {id: "vm:105", storage: vault}
    - {id: "vm:106", storage: local-zfs}
    # exists on the site, is not under HA, and no test is about it: it must come through unharmed all the same
    - {id: "vm:107", name: build-box, node: pve3, ha: false}
  replication:
    - {guest: "vm:102", target: pve2, minutes: 1}
    - {guest: "vm:104", target: pve3, minutes: 1}
    - {guest: "vm:106", target: pve1, minutes: 1}
  # A replicated guest may run where its disk is, and where its replica is; nowhere else.
  rules:
    on-102: {affinity: node, guests: ["vm:102"], nodes: {pve1: 2, pve2: 1}, strict: true}
    on-104: {affinity: node, guests: ["vm:104"], nodes: {pve2: 2, pve3: 1}, strict: true}
    on-106: {affinity: node, guests: ["vm:106"], nodes: {pve3: 2, pve1: 1}, strict: true}
