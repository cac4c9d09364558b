# Three small machines on switched outlets, without BMCs, with one corosync link.
# Right result: power loss, failback, hang, crash and watchdog tests run and are accepted. Only the cut by a peer's BMC
# doesn't apply. Readiness warns of the single link.
site: {name: switched-outlets, probes_per_second: 3}
cluster: {name: home}
nodes:
  pve1: {pdu: {"off": [plug, "1", "off"], "on": [plug, "1", "on"]}}
  pve2: {pdu: {"off": [plug, "2", "off"], "on": [plug, "2", "on"]}}
  pve3: {pdu: {"off": [plug, "3", "off"], "on": [plug, "3", "on"]}}
guests:
  - {id: "vm:101", tier: gold, preferred_node: pve1}
  - {id: "vm:102", tier: gold, preferred_node: pve2}
  - {id: "vm:103", tier: gold, preferred_node: pve3}
production: all
objectives: {tiers: {gold: {rto: 10 min}}}
simulator: {boot_seconds: 60, pdus: true, bmcs: [{state: absent}]}
