"""The nodes lose the quorum device, and must stay quorate without it."""

import pytest

from pytest_pveha.api import downtime, fences, ha, membership_changes, quorum, quorum_losses


@pytest.mark.scenario("quorum-device/loss")
@pytest.mark.destructive(blast="the quorum device's votes", expected="2 min", breaks=("qdevice-loss",))
@pytest.mark.needs(quorum_device=True, proxmox=False)
def test_cluster_spares_the_quorum_device(nodes, guests, faults, run):
    """The cluster stays quorate without its quorum device, and counts its votes again when the device returns."""
    run.watch(guests, nodes)
    run.witness(nodes)
    run.expect(quorum.device_votes(nodes))
    with faults.qdevice_loss():
        run.expect(quorum.device_gone(nodes))
        run.expect(quorum.kept(nodes))
        run.hold("1 min")
    run.expect(quorum.device_votes(nodes))
    run.expect(ha.quorum_whole())
    run.hold("20 s")

    run.claim(quorum_losses(nodes), none=True)
    run.claim(membership_changes(nodes), none=True)
    run.claim(fences(), none=True)
    run.claim(downtime(guests), at_most=5)
