# A simulated site of three nodes. Nothing real is touched.
#
#   pytest --inventory inventories/sim-3node.yml -m destructive
#
# Every key is explained in docs/reference/inventory.md. A real site is described in example-prod.yml.

# Reports go to reports/sim-3node/.
site:
  name: sim-3node

# A real cluster also needs `api`. Here, the simulator supplies the addresses and the token.
cluster:
  name: pveha-sim

# `room` is a node's failure domain. The simulator supplies addresses, SSH and BMCs.
nodes:
  pve1: {room: a}
  pve2: {room: b}
  pve3: {room: c}

# Name each network's switch, so that a check can tell whether one switch could take all nodes down.
networks:
  corosync0: {interface: eno1, switch: sw-1}
  corosync1: {interface: eno2, switch: sw-2}

# These HA guests are tested. Each has a tier of objectives, and a node on which it should run. The run writes into
# each `canary`, to measure lost and stalled writes. The simulator supplies the probes.
guests:
  - {id: "vm:101", name: shop-web, tier: gold, canary: true, preferred_node: pve1}
  - {id: "vm:102", name: shop-batch, tier: silver, preferred_node: pve1}
  - {id: "vm:103", name: shop-db, tier: gold, canary: true, preferred_node: pve2}
  - {id: "vm:104", name: reports, tier: silver, preferred_node: pve2}
  - {id: "vm:105", name: mail, tier: gold, canary: true, preferred_node: pve3}
  - {id: "vm:106", name: wiki, tier: silver, preferred_node: pve3}

# These guests crash with their node. The default, spare, moves them away first, and needs test_guests.
production: all

# A measurement passes only if its whole error interval meets the objective.
objectives:
  tiers:
    gold: {rto: 6 min}     # recovery time objective: how long a guest may be down after a failure
    silver: {rto: 8 min}
  settle: 20 min           # how long the cluster may take to return to its earlier state after a fault

# The report names these people. There is no signing_key, so runs are sealed by checksums only.
evidence:
  operator: demo
  signer: demo@pveha.invalid

# This block makes the site simulated.
simulator:
  seed: 1          # the same seed gives the same run
  version: "9.1.9" # the version of Proxmox VE; in quotes, or YAML would read 9.10 as 9.1
  links: 2         # corosync links, each on its own NIC
  bonds:           # each node has this bond, so guests survive the loss of a NIC
    bond0: {members: [eno3, eno4], mode: active-backup, carries: [guest]}
  defects: []      # flaws to plant in the site; `pveha sim defects` lists them, e.g. [never-fences]
  guests:
    # This guest isn't under HA, and no test is aimed at it. The run still checks that it isn't harmed.
    - {id: "vm:107", name: build-box, node: pve3, ha: false}
