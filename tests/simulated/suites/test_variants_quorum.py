"""No quorum suite is red on a healthy site, however many nodes, links and votes it has."""

from pathlib import Path
from typing import Any

import pytest

from tests.support import whole_run

pytestmark = pytest.mark.usefixtures("file_in_process")

DEVICE = {"quorum_device": {"host": "10.99.9.9"}}
RULED = {"quorum_device": {"host": "10.99.9.9", "algorithm": "lms"}}


def site(count: int, *, idle: int = 0, **more: Any) -> dict[str, Any]:
    """So many nodes in rooms of their own; the last ``idle`` of them run no HA guest."""
    names = [f"pve{number}" for number in range(1, count + 1)]
    busy = names[: count - idle]
    return {
        "nodes": {name: {"room": name} for name in names},
        "guests": [
            {"id": f"vm:{number}", "tier": "gold", "preferred_node": name} for number, name in enumerate(busy, 101)
        ],
        **more,
    }


VARIANTS: dict[str, tuple[str, dict[str, Any], dict[str, Any]]] = {
    "two nodes and a device": ("not bond", site(2, **DEVICE), {"links": 2}),
    "two links": ("link", site(3), {"links": 2}),
    "four nodes and a device": ("not bond", site(4, **DEVICE), {"links": 2}),
    "three nodes and lms": ("not bond", site(3, **RULED), {"links": 2}),
    "five nodes": ("not link and not bond", site(5), {}),
    "the old token coefficient": ("not link and not bond", site(5), {"token_coefficient": 650}),
    "an idle CRM master": ("minority or short or long", site(3, idle=1), {}),
    "two links cut as one": ("minority", site(3), {"links": 2}),
}
"""What is chosen, the inventory's blocks, and the simulator's keys."""


@pytest.mark.proof
@pytest.mark.parametrize("name", VARIANTS)
def test_no_quorum_suite_is_red_on_a_healthy_site(name: str) -> None:
    """Everything that applies is accepted, and something does apply."""
    chosen, blocks, simulator = VARIANTS[name]
    alone = [{"id": "vm:199", "node": "pve2", "ha": False}]
    with whole_run.place() as here:
        inventory = here.inventory(blocks, boot_seconds=40, **{"guests": alone, **simulator})
        words = ("-k", chosen) if chosen else ()
        outcome = whole_run.run(inventory, here, *words, suites=whole_run.ROOT / "suites" / "quorum")
    verdicts = {test["id"]: (test["verdict"], test["reason"]) for test in outcome.verdict["tests"]}
    counted = {name: each for name, each in verdicts.items() if each[0] != "not applicable"}
    assert [each for each in counted.items() if each[1][0] != "accepted"] == []
    assert len(counted) > 1, verdicts


SELDOM = """
from pytest_pveha.observe.watchers import polling, witness
note = witness.Witness._note_votes
def noting(self, node, quorum, processes):
    note(self, node, quorum, processes)
    polling.EVERY = (2 if quorum.quorate else 60) * 10**9
witness.Witness._note_votes = noting
"""
"""A plugin by which the turn of a node without quorum comes too late, as it does now and then by chance."""


@pytest.mark.slow
def test_each_node_is_seen_quorate_between_a_trial_and_its_cut(tmp_path: Path) -> None:
    """Otherwise the two losses of quorum are one, which began before the fault, and a healthy site is rejected."""
    (tmp_path / "seldom.py").write_text(SELDOM)
    with whole_run.place() as here:
        words = "-o", f"pythonpath={tmp_path}", "-p", "seldom", "-k", "short_loss_of_quorum"
        outcome = whole_run.run(here.inventory(site(3)), here, *words, suites=whole_run.ROOT / "suites" / "quorum")
    *_, cut = (number for number, line in enumerate(outcome.journal) if line.kind == "fault.plan")
    said = {line.data["what"]: line.data["new"] for line in outcome.journal[:cut] if line.kind == "seen"}
    assert [said[f"quorate@pve{number}"] for number in (1, 2, 3)] == ["yes"] * 3
