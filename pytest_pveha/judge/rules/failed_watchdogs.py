"""A node that its watchdog should have reset, and didn't, fails the test even if nothing else went wrong."""

from collections.abc import Iterator

from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules.rule import Breach, NoSubject, rule
from pytest_pveha.terms.finding import Premise


@rule(
    "{subject} kept running after watchdog-mux had stopped feeding its watchdog",
    "Read “journalctl -u watchdog-mux” on that node, and check the watchdog module in /etc/default/pve-ha-manager",
    since=7,
    rank=9,
    disproves=Premise.WATCHDOG,
)
def failed_watchdogs(test: TestFacts) -> Iterator[Breach]:
    """Healing resets such a node, and afterwards the site looks as if the watchdog had worked."""
    failed = [name for name in test.scene.nodes if test.told(f"watchdog_failed/{name}")]
    if not failed:
        raise NoSubject
    for name in failed:
        yield Breach(name, 1, "")
