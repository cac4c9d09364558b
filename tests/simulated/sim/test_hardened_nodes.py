"""Simulated nodes with fail2ban, Proxmox's firewall, a strict umask, or an sshd that forwards nothing."""

import pytest

from pytest_pveha.handles.wire.ssh import PRELUDE
from pytest_pveha.sim.servers.ssh import note_missing_login
from tests.support.servers_kit import PlayingGate, shell, small_site, told


@pytest.mark.slow
def test_fail2ban_bans_after_two_connections_without_a_login_in_an_hour() -> None:
    gate = PlayingGate(small_site(fail2ban=True))
    note_missing_login(gate, "pve1")
    gate.park(3601)
    note_missing_login(gate, "pve1")
    assert gate.world.ssh_reachable("pve1")
    note_missing_login(gate, "pve1")
    assert (gate.world.ssh_reachable("pve1"), gate.world.ssh_reachable("pve2")) == (False, True)


def test_the_firewall_drops_pings_between_nodes_but_not_ssh() -> None:
    gate = PlayingGate(small_site(firewall=True))
    assert "100% packet loss" in shell(gate, "ping -c 1 10.99.0.12").out
    assert told(gate, "ssh root@10.99.0.12 hostname") == "pve2\n"


def test_a_strict_umask_fails_a_new_container_unless_we_set_our_own() -> None:
    gate = PlayingGate(small_site(umask=0o027))
    create = "pct create 900 /tmp/template.tar --rootfs shared:1"
    assert "Permission denied" in shell(gate, create).err
    assert shell(gate, PRELUDE + create).status == 0


def test_sshd_says_that_it_forwards_nothing() -> None:
    assert "allowtcpforwarding no\n" in told(PlayingGate(small_site(ssh_forwarding=False)), "/usr/sbin/sshd -T")
