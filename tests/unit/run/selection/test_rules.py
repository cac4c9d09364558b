"""``select`` chooses from plain values: no pytest session, and no site."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from pytest_pveha.logbook.upgrade.scenarios import scenario_by_path
from pytest_pveha.results.history import History
from pytest_pveha.run.selection import acceptance, preset
from pytest_pveha.run.selection.result import Selection
from pytest_pveha.run.selection.rules import select
from pytest_pveha.run.selection.selection_inputs import Given, Request
from pytest_pveha.run.selection.suite_files import SUITES
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.terms import left_out
from pytest_pveha.terms.finding import Finding
from tests.unit.acceptance.conftest import Lab
from tests.unit.acceptance.test_completeness import CONSENT
from tests.unit.run.selection.stand_ins import stand_in


class Candidate:
    """A collected test with one kind of fault, which applies to the site."""

    unprovable = wrong_mark = None
    repeats = frozenset[str]()

    def __init__(self, place: str, kind: str, event: str = "", **params: str) -> None:
        target = "-".join(params.values())
        vars(self).update(vars(stand_in(Declared(breaks=(kind,)), params)))
        self.id = f"suites/{place}[{target}]"
        self.place = place
        self.scenario = scenario_by_path(self.id)
        self.role = params.get("victim", "")
        self.item = SimpleNamespace(path=SUITES / place.partition("::")[0])
        self.event = f"{event}[{target}]" if event else None
        self.fixtures = {event}

    def row(self, why: Finding) -> dict[str, Any]:
        return left_out.row(self.id, "", why)


POWER_LOSS = "nodes/test_power_loss.py::test_power_loss_of_one_node"
RESTORE = "backup/test_restore.py::test_restored_beside_itself"
LOSSES = [Candidate(POWER_LOSS, "power-cut", "power_loss", victim=role) for role in ("other-1", "crm-master")]
RESTORES = [Candidate(RESTORE, "guest-restored", guest=sid) for sid in ("vm:101", "vm:102")]
HANG = Candidate("nodes/test_hang.py::test_hang_of_one_node", "isolation", victim="other-1")
OWN = Candidate("ours/test_shop.py::test_shop", "power-cut", victim="other-1")
ALL: Any = Selection((*LOSSES, *RESTORES, HANG, OWN))


def selected(lab: Lab, request: Request, without_room: Any = None) -> tuple[list[Any], dict[str, str]]:
    """Return the tests that stay, and the code of each other one's reason."""
    look: Any = SimpleNamespace(history=History(), busy_nodes=set(), without_room=lambda tests: without_room or {})
    selection = select(ALL, Given(request, lab.inventory(), look))
    return list(selection.tests), {row["id"]: row["finding"]["code"] for _, row in selection.left_out}


def test_a_preset_chooses_a_renamed_test_by_its_mark(tmp_path: Path) -> None:
    loss = Candidate("ours/test_dark.py::test_dark", "power-cut", victim="other-1")
    loss.scenario = "power-cut/one-node"
    hang = Candidate("ours/test_dark.py::test_stuck", "isolation", victim="other-1")
    hang.scenario = "watchdog"
    tests: Any = [loss, hang]
    assert preset.outside(tests) == acceptance.outside(tests) == [hang]


def test_an_acceptance_gets_each_power_loss_each_restore_and_the_own_tests(tmp_path: Path) -> None:
    tests, reasons = selected(Lab(tmp_path), Request(acceptance.WHOLE))
    assert (tests, reasons) == ([*LOSSES, *RESTORES, OWN], {HANG.id: "outside-preset"})


def test_the_quick_preset_gets_each_classic_test_once(tmp_path: Path) -> None:
    assert selected(Lab(tmp_path), Request(preset.QUICK))[0] == [LOSSES[0], RESTORES[0]]


def test_an_own_fault_must_be_listed_in_the_consent_unless_a_new_one_is_asked_for(tmp_path: Path) -> None:
    lab = Lab(tmp_path)
    lab.blocks["consent"] = CONSENT | {"purpose": "acceptance"}
    assert selected(lab, Request(acceptance.WHOLE))[1][OWN.id] == "own-test-not-granted"
    assert OWN in selected(lab, Request(acceptance.WHOLE, asks_for_consent=True))[0]


def test_only_a_run_that_ends_with_the_record_leaves_out_a_restore_without_room(tmp_path: Path) -> None:
    lab = Lab(tmp_path)
    no_room = {RESTORES[1]: left_out.NOT_GRANTED(kind="room")}
    assert RESTORES[1] not in selected(lab, Request(acceptance.WHOLE), no_room)[0]
    assert RESTORES[1] in selected(lab, Request(replace(acceptance.WHOLE, ends_with_record=False)), no_room)[0]


def test_a_continued_run_gets_only_what_was_left(tmp_path: Path) -> None:
    assert selected(Lab(tmp_path), Request(continued={HANG.id})) == ([HANG], {})
