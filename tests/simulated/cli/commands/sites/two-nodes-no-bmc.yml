# Two nodes, a quorum device, ZFS replication. The nodes have no BMC and no PDU.
# Right result: accepted, with a warning for the missing power control. The failover to a replica is proven by isolation,
# and the plan lists no power cut.
site: {name: two-nodes-no-bmc}
cluster: {name: practice}
nodes: {pve1: {}, pve2: {}}
guests:
  - {id: "vm:100", name: directory, tier: gold, preferred_node: pve1}
  - {id: "vm:101", name: erp, tier: gold, preferred_node: pve2}
quorum_device: {host: 192.0.2.9}
replication: {}
production: all
objectives: {tiers: {gold: {rto: 10 min, rpo: 20 min}}}
simulator:
  links: 2
  bmcs: [{state: absent}]
  missing_tools: [ipmitool]
  storages: {local-zfs: {type: zfs}}
  guests:
    - {id: "vm:100", storage: local-zfs}
    - {id: "vm:101", storage: local-zfs}
    - {id: "vm:120", name: test, node: pve2, ha: false, storage: local-zfs}
  replication:
    - {guest: "vm:100", target: pve2}
    - {guest: "vm:101", target: pve1}
