# A simulated site of three nodes: the embedded default. Nothing real is touched.
#
#   pytest --inventory inventories/sim-3node.yml -m destructive
#
# Every key is explained in docs/reference/inventory.md. A real site is described in example-prod.yml.

# Which site this is. Reports go to reports/sim-3node/.
site:
  name: sim-3node

# The cluster under test. A real one also needs `api`: the simulator supplies addresses and token here.
cluster:
  name: pveha-sim

# The hypervisors. `room` is the failure domain each stands in. Addresses, SSH and BMCs are supplied by the simulator.
nodes:
  pve1: {room: a}
  pve2: {room: b}
  pve3: {room: c}

# The networks, each with the switch that carries it. Without them nobody knows whether one switch takes all nodes down.
networks:
  corosync0: {interface: eno1, switch: sw-1}
  corosync1: {interface: eno2, switch: sw-2}

# The guests under HA that matter: VMs (vm:NUMBER) and containers (ct:NUMBER), each with the tier of objectives it
# must meet and the node it should run on. In those that are made for tests (`canary`) the run writes, and reads back
# what it wrote: lost writes and stalls are measured there. How to reach them (`probes`) is supplied by the simulator too.
guests:
  - {id: "vm:101", name: shop-web, tier: gold, canary: true, preferred_node: pve1}
  - {id: "vm:102", name: shop-batch, tier: silver, preferred_node: pve1}
  - {id: "vm:103", name: shop-db, tier: gold, canary: true, preferred_node: pve2}
  - {id: "vm:104", name: reports, tier: silver, preferred_node: pve2}
  - {id: "vm:105", name: mail, tier: gold, canary: true, preferred_node: pve3}
  - {id: "vm:106", name: wiki, tier: silver, preferred_node: pve3}

# What is promised. A measurement counts as accepted only if its whole error bar meets these.
objectives:
  tiers:
    gold: {rto: 5 min}     # recovery time objective: longest time without an answer after a failure
    silver: {rto: 8 min}
  settle: 20 min           # after healing, the site must be as it was found within this time

# Who stands for the result. There is no signing_key, so runs are sealed by checksums only.
evidence:
  operator: demo
  signer: demo@pveha.invalid

# Present = simulated. Remove this block and the file describes a real site (and lacks much).
simulator:
  seed: 1          # same seed, same history
  version: "9.1.9" # Proxmox VE to play; in quotes, or YAML would read 9.10 as 9.1
  links: 2         # corosync links, each over a card of its own: the cluster outlasts the loss of one
  bonds:           # network cards of each node that work as one: guests outlast the loss of one
    bond0: {members: [eno3, eno4], mode: active-backup, carries: [guest]}
  defects: []      # ways to be broken on purpose; `pveha sim defects` lists them, e.g. [never-fences]
  guests:
    # exists on the site, is not under HA, and no test is about it: it must come through unharmed all the same
    - {id: "vm:107", name: build-box, node: pve3, ha: false}
