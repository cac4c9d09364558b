"""What shows only after a node's return is judged, too: its size, its LRM, and the speed of the guests at home."""

import re
from typing import Any

import pytest

from pytest_pveha.sim.defects import DEFECTS
from tests.support import whole_run
from tests.support.whole_run import Outcome

pytestmark = pytest.mark.usefixtures("file_in_process")

SUITE = whole_run.ROOT / "tests" / "support" / "short_suite.py"

AFTER_RETURN = (
    "returns-with-half-its-memory",
    "returns-with-half-its-cpus",
    "returned-lrm-starts-nothing",
    "answers-slowly-at-home",
)

HARMLESS = """
from pytest_pveha.sim.defects import defect


@defect("a new kernel reserves more memory, and guests are slow in their first minute on a node")
def harmless(site):
    def cold(process):
        return process.started_at > 60e9 and site.now < process.started_at / 1e9 + 60

    site.replace("node_memory", lambda size, node: size - (600 << 20) * node.life)
    site.replace("answer_seconds", lambda seconds, guest: 0.2 if any(map(cold, guest.processes.values())) else seconds)
"""

STARTS_NOTHING = """
from pytest_pveha.sim.defects import defect


@defect("a node that has booted can start no guest")
def starts_nothing(site):
    site.replace("start_error", lambda error, guest, node: "KVM is not available" if node.life else error)
"""


def played(*defects: str, own: str = "", blocks: dict[str, Any] | None = None, **simulator: Any) -> Outcome:
    """A short power loss with these defects, and with those of that source."""
    with whole_run.place() as here:
        if own:
            (path := here.folder / "own.py").write_text(own)
            defects = (*defects, str(path))
        inventory = here.inventory(blocks or {}, boot_seconds=40, defects=list(defects), **simulator)
        return whole_run.run(inventory, here, "-k", "other-1", suites=SUITE)


@pytest.mark.slow
def test_what_is_wrong_after_the_return_rejects_the_test() -> None:
    """The failover was good. Each defect is named, and the slowdown fails because the site has an objective for it."""
    objectives = {"tiers": {"gold": {"rto": "5 min"}, "silver": {"rto": "8 min"}}, "slowdown": 1.5}
    test = played(*AFTER_RETURN, blocks={"objectives": objectives}).test("other-1")
    assert test["verdict"] == "rejected"
    assert {finding["level"] for finding in test["findings"]} == {"fail"}
    for name in AFTER_RETURN:
        assert DEFECTS[name].catches[0].found_in(test), name


@pytest.mark.slow
def test_a_little_less_memory_and_a_cold_start_are_no_harm() -> None:
    """MemTotal differs between kernels, and a guest that has just moved may be slow for a while."""
    outcome = played(own=HARMLESS)
    assert outcome.test("other-1")["findings"] == [], outcome.output


@pytest.mark.slow
def test_a_move_that_failed_is_no_repair() -> None:
    """The reason names the guest that isn't home, and why."""
    objectives = {"tiers": {"gold": {"rto": "5 min"}, "silver": {"rto": "8 min"}}, "settle": "3 min"}
    test = played(own=STARTS_NOTHING, blocks={"objectives": objectives}).test("other-1")
    assert (test["verdict"], test["repaired"]) == ("dirty", [])
    assert re.search(r"vm:\d+ could not be moved to pve\d \([^)]*KVM is not available\)", test["reason"])


@pytest.mark.slow
def test_ceph_excuses_no_bystander_on_another_storage() -> None:
    """Both bystanders write slowly while the node is away. Only the one on Ceph may."""
    guests = [
        {"id": f"vm:10{number}", "tier": "gold", "preferred_node": f"pve{number}", "canary": True}
        for number in (1, 2, 3)
    ]
    outcome = played(
        "bystanders-write-slowly-during-the-fault",
        blocks={"ceph": {}, "guests": guests},
        storages={"nas": {"type": "nfs"}},
        guests=[{"id": "vm:103", "storage": "nas"}],
    )
    claims = outcome.test("other-1")["claims"]
    assert [(claim["measure"], claim["subject"]) for claim in claims if claim["verdict"] != "accepted"] == [
        ("harm_to_bystanders", "vm:103")
    ]
