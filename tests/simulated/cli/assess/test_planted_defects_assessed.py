"""Each planted defect that shows without a fault is named by ``pveha assess`` over SSH, and some by a token alone."""

import pytest

from pytest_pveha.cli.assess.assessment import Assessment
from pytest_pveha.faults.safety.objections.codes import CAUSES, ObjectionKind
from pytest_pveha.sim.defects import DEFECTS
from pytest_pveha.sim.defects.definition import Catch
from pytest_pveha.terms.finding import CODES
from tests.proof.mutants.sites import SITES
from tests.simulated.cli.assess.assess_kit import played
from tests.support.proof import keep

NOT_IN_THE_CLUSTER = {
    "stays-off-after-outage": "a BMC has that setting",
    "backup-owner-wrong": "only the backup server knows the owner",
    "bmc-unreachable": "it is about a BMC",
    "fence-tool-missing": "it is about the way to a BMC",
    "ipmitool-not-installed": "it is about the way to a BMC",
    "bmcs-unreachable-from-nodes": "it is about the way to a BMC",
    "bmc-cables-swapped": "it is about a BMC",
    "operator-never-answers": "it is about a person",
    "failback-forgotten": "only an inventory says that the guest should return",
    "majority-on-one-node": "only an inventory says which guests are a service",
    "ha-guest-paused": "only a probe of the guest shows it",
}
"""Defects that take more than root on the nodes."""

ABOUT_THE_TEST = {
    "uplink-slower-than-nic": "only the load shows it",
    "guest-paused": "a paused guest without HA is no problem, unless a test has to restore it",
    "backup-running": "a backup is no problem; a test waits for it",
    "controller-is-a-guest": "it is about the machine that runs the tests",
    "undo-store-read-only": "only a write shows it",
    "timers-never-fire": "only a timer of ours shows it",
}
"""Defects for which a fault is refused, although nothing is wrong with the cluster's HA."""

OTHER_CODES = {
    "survivor-nearly-full": ("ceph-one-osd", "ceph for guests"),
    "copies-share-a-host": ("ceph-failure-domain", "ceph for guests"),
    "restore-key-missing": ("restore-key", "backups"),
    "health-muted": ("ceph-mutes", "ceph for guests"),
    "max-workers-one": ("max-workers", "crowded node"),
    "journal-in-memory": ("journal-on-disk", ""),
    "osd-grace-too-long": ("ceph-heartbeat-grace", "ceph for guests"),
    "links-on-one-card": ("corosync-one-nic", "two links"),
}
"""Defects that a destructive test was written for, and that a check names too: its code, and the site."""


def without_a_fault(catch: Catch) -> bool:
    """Return whether a readiness test finds the defect, or the gate or the interlock refuses a test for it."""
    reads = any(word in catch.test for word in ("/readiness/", "_ready", "test_paths_are", "test_bonds"))
    return catch.test.startswith("suites/") and (reads or catch.verdict == "not proven")


SHOWN = {
    name: catch
    for name, defect in DEFECTS.items()
    for catch in defect.catches
    if without_a_fault(catch) and name not in NOT_IN_THE_CLUSTER | ABOUT_THE_TEST
} | {name: Catch("", "", site=site, finds=code) for name, (code, site) in OTHER_CODES.items()}


def names(result: Assessment, catch: Catch) -> bool:
    """An assessment lists what it can't tell apart from its findings."""
    if CAUSES.get(catch.finds) is ObjectionKind.UNKNOWN:
        (code,) = (code for code in CODES if code.name == catch.finds)
        return any(why.startswith(code(*catch.naming).headline) for why in result.checked.untold)
    named = catch.found_in({"reason": "", "findings": result.to_json()["findings"]})
    if catch.verdict == "inconclusive" and catch.naming:
        named |= any(all(word in why for word in catch.naming) for why in result.checked.untold)
    return named


def test_the_exceptions_are_defects() -> None:
    assert {*NOT_IN_THE_CLUSTER, *ABOUT_THE_TEST, *OTHER_CODES} <= DEFECTS.keys()


@pytest.mark.proof
@pytest.mark.parametrize("name", SHOWN)
def test_the_defect_is_named_over_ssh(name: str) -> None:
    """A token finds it too, or says that a check needs SSH; it finds nothing that SSH doesn't."""
    catch = SHOWN[name]
    blocks, simulator = SITES[catch.site]
    with played(blocks, **{**simulator, "defects": [name]}) as site:
        ssh = site.over_ssh()
        token = site.by_token()
    keep("assess", [{"defect": name, "ssh": names(ssh, catch), "token": names(token, catch)}])
    assert names(ssh, catch), (catch.finds, catch.naming, ssh.checked)
    assert {one.code for one in token.checked.findings} <= {one.code for one in ssh.checked.findings}
    assert names(token, catch) or token.checked.needs["ssh"]
