# The simulated site of `pveha demo`: three nodes with Ceph, and a Proxmox Backup Server. Nothing real is touched.
# The demo lets `pveha init` describe it. `pveha demo --quick` tests it with this inventory, like this:
#
#   pveha run inventories/sim-demo.yml --preset quick
#
# Every key is explained in docs/reference/inventory.md. sim-hyperconverged.yml has something for every suite.

site:
  name: sim-demo
  probes_per_second: 4 # how often each guest is probed around a fault; the default is 10

# The simulator supplies the addresses, the API token, SSH and the BMCs.
cluster:
  name: pveha-demo

nodes:
  pve1: {}
  pve2: {}
  pve3: {}

networks:
  corosync0: {interface: eno1, switch: sw-1}
  corosync1: {interface: eno2, switch: sw-2}

guests:
  - {id: "vm:101", name: shop-web, tier: gold, preferred_node: pve1}
  - {id: "vm:102", name: shop-db, tier: gold, preferred_node: pve1}
  - {id: "vm:103", name: mail, tier: gold, preferred_node: pve3}

# The run creates small test guests, and migrates the others away before it breaks their node.
test_guests: {ids: [9100, 9139]}
production: spare

ceph: {}

# A restored copy gets a VMID from this range. It boots on a closed bridge, and the run removes it afterwards.
backup:
  storage: pbs1
  restore: {ids: [9000, 9009], checksum_file: /srv/fixed.bin}

objectives:
  tiers:
    gold: {rto: 6 min}
  restore_rto: 15 min

# There is no signing_key, because the demo signs with a throw-away key.
evidence:
  operator: demo
  signer: demo@pveha.invalid

simulator:
  seed: 1
  boot_seconds: 60
  links: 2
  shutdown_policy: migrate # Proxmox's default, conditional, stops the guests for a reboot
  watchdog: iTCO_wdt
  guests:
    - {id: "vm:101", services: [{port: 443, needs: "vm:102"}]} # the shop waits for its database
    - {id: "vm:102", services: [{port: 5432}]}
    - {id: "vm:103", agent: false} # its copy is proven by its ports
  bonds:
    bond0: {members: [eno3, eno4], mode: active-backup, carries: [guest]}
  defects: [] # flaws to plant in the site; `pveha sim defects` lists them
