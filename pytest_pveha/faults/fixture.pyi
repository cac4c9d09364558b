# Written by tests/support/faults_stub.py from the functions with @verb. Don't edit it.

from pytest_pveha.faults import (
    backup_restore,
    bonds,
    ceph,
    ceph_load,
    closed_network,
    crash,
    guest,
    isolation,
    mains,
    maintenance,
    network,
    peer_power_cut,
    power,
    process,
    pulled_cords,
    rooms,
    saturation,
    shutdown,
    slow_network,
    storage,
    storage_paths,
    switches,
)
from pytest_pveha.faults.verbs import Faults as Registered

class Faults(Registered):
    blip = network.blip
    blip_of_pair = network.blip_of_pair
    blip_of_quorum = network.blip_of_quorum
    bond_member_loss = bonds.bond_member_loss
    bridge_down = guest.bridge_down
    ceph_network_cut = ceph.ceph_network_cut
    clean_power_off = shutdown.clean_power_off
    clean_reboot = shutdown.clean_reboot
    cord_pulled = pulled_cords.cord_pulled
    daemon_frozen = crash.daemon_frozen
    daemon_killed = crash.daemon_killed
    even_split = network.even_split
    feed_cut = rooms.feed_cut
    guest_killed = guest.guest_killed
    guest_moved = guest.guest_moved
    guest_restored = backup_restore.guest_restored
    hang = crash.hang
    kernel_crash = crash.kernel_crash
    link_loss = network.link_loss
    mains_cut = mains.mains_cut
    noout = ceph.noout
    osd_killed = ceph.osd_killed
    osd_lost = ceph.osd_lost
    pair_cut = network.pair_cut
    partition = network.partition
    power_cut = power.power_cut
    power_cut_by_peer = peer_power_cut.power_cut_by_peer
    qdevice_cut = isolation.qdevice_cut
    qdevice_loss = network.qdevice_loss
    room_cut = rooms.room_cut
    room_power_cut = rooms.room_power_cut
    service_restarted = process.service_restarted
    service_stopped = process.service_stopped
    site_without_quorum = network.site_without_quorum
    slow_link = slow_network.slow_link
    slow_node = slow_network.slow_node
    slow_room = slow_network.slow_room
    storage_cut = storage.storage_cut
    storage_failover = storage_paths.storage_failover
    storage_path_loss = storage_paths.storage_path_loss
    switch_loss = rooms.switch_loss
    switch_pulled = switches.switch_pulled
    ceph_load = ceph_load.ceph_load
    closed_network = closed_network.closed_network
    isolation = isolation.isolation
    maintenance = maintenance.maintenance
    saturation = saturation.saturation
