# A simulated site in two rooms with a quorum device in a third, for suites/stretched. Nothing real is touched.
#
#   pytest --inventory inventories/sim-stretched.yml -m "readiness or destructive" suites/stretched
#
# Every key is explained in docs/reference/inventory.md.

site:
  name: sim-stretched
  probes_per_second: 3  # how often each guest is probed around a fault; the default is 10

cluster:
  name: pveha-stretched

# The nodes of a room can fail together. Each room has two nodes and its own power feed.
nodes:
  pve1: {room: east, feed: feed-east}
  pve2: {room: east, feed: feed-east}
  pve3: {room: west, feed: feed-west}
  pve4: {room: west, feed: feed-west}

feeds:
  feed-east: {ups: ups-east}
  feed-west: {ups: ups-west}

# The corosync links and the BMCs use separate switches, so the loss of one switch breaks only one of them.
networks:
  corosync0: {interface: eno1, switch: sw-ring}
  corosync1: {interface: eno2, switch: sw-prod}
  guest: {interface: vmbr0, switch: [sw-prod, sw-prod2]}
  bmc: {cidr: 198.51.100.0/24, switch: sw-oob}

# The quorum device has the fifth vote, and is in a third room.
quorum_device:
  host: 192.0.2.9
  room: tie
  algorithm: ffsplit

guests:
  - {id: "vm:101", name: shop-web, tier: gold, preferred_node: pve1}
  - {id: "vm:102", name: shop-db, tier: gold, preferred_node: pve2}
  - {id: "vm:103", name: mail, tier: silver, preferred_node: pve3}
  - {id: "vm:104", name: wiki, tier: silver, preferred_node: pve4}

production: all  # these guests crash with their node

objectives:
  tiers:
    gold: {rto: 6 min}
    silver: {rto: 8 min}
  rtt: 5 ms              # longest round trip between the rooms, for 99 of 100 pings
  rtt_tiebreaker: 100 ms # to the quorum device
  jitter: 1 ms
  packet_loss: 0         # per cent

evidence:
  operator: demo
  signer: demo@pveha.invalid

simulator:
  seed: 1
  links: 2
  pdus: true
  operator: {}           # a simulated person unplugs switches when the run asks
  bonds:
    bond0: {members: [eno3, eno4], mode: active-backup, carries: [guest]}
    bond1: {members: [eno5, eno6], mode: 802.3ad, lacp_rate: fast, carries: [migration]}
  paths:
    - {rooms: [east, west], delay: 0.6 ms, jitter: 0.05 ms}  # about 60 km of fibre
    - {rooms: [east, tie], delay: 8 ms, jitter: 0.5 ms}
    - {rooms: [west, tie], delay: 9 ms, jitter: 0.5 ms}
