"""A record calls a site dirty only until it is healed. What the dirty run has found stays."""

from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.judge.endings import DIRTY
from pytest_pveha.logbook.kinds import Note
from pytest_pveha.logbook.later_heals import open_for_healing
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.move_harm import CRASHED
from tests.unit.acceptance.conftest import POWER, Lab

LEFT = DIRTY(message="the cluster is DIRTY: vm:102 isn't back on pve2")
HARM = CRASHED("vm:102", source="pve1", target="pve2")


def leave_dirty(lab: Lab, test: str, *findings: Finding, injects: bool, **stored: Any) -> Path:
    entry: dict[str, Any] = {"id": test, "title": "", "verdict": "dirty", "reason": LEFT.text, "phases": []}
    entry |= {"findings": [finding.to_json() for finding in (LEFT, *findings)], "claims": [], **stored}
    return lab.run(test=POWER if injects else None, judged={"verdict": "dirty", "tests": [entry]})


def open_results(lab: Lab) -> list[tuple[str, str]]:
    return [(result.id, result.outcome) for result in lab.status().evidence.fresh if not result.is_accepted]


@pytest.mark.parametrize(("findings", "left"), [((), []), ((HARM,), [("return[pve2]", "rejected")])])
def test_a_healed_step_keeps_only_its_other_findings(lab: Lab, findings: Any, left: list[tuple[str, str]]) -> None:
    leave_dirty(lab, "return[pve2]", *findings, injects=False)
    lab.run(test=None)
    assert lab.status().verdict == "dirty"
    lab.run()
    assert open_results(lab) == left
    assert lab.status().verdict != "dirty"
    assert len(lab.record()["earlier_rejections"]) == 1 - len(left)


def test_a_test_whose_fault_left_the_site_dirty_must_pass_on_the_same_node(lab: Lab) -> None:
    leave_dirty(lab, POWER, injects=True)
    lab.run(node="pve2")
    assert (lab.status().verdict, open_results(lab)) == ("rejected", [(POWER, "rejected")])
    lab.run()
    assert open_results(lab) == []


def test_a_test_that_met_a_dirty_site_before_its_fault_has_not_failed(lab: Lab) -> None:
    other = POWER.replace("other-1", "crm-master")
    leave_dirty(lab, other, injects=False)
    lab.run()
    assert open_results(lab) == [(other, "inconclusive")]


@pytest.mark.parametrize(("injects", "verdict"), [(True, "rejected"), (False, "not proven")])
def test_a_heal_that_succeeds_ends_the_dirty_state_without_a_run(lab: Lab, injects: bool, verdict: str) -> None:
    def after(note: Note) -> tuple[str, str]:
        with open_for_healing(folder, LiveClock(), by="pveha heal") as journal:
            note.write_to(journal.write)
        first_step = lab.combined().completeness.steps[0]
        return lab.status().verdict, first_step.commands[0].split()[1]

    folder = leave_dirty(lab, POWER, injects=injects, without_fault=not injects)
    assert after(Note("vm:102 could not be moved")) == ("dirty", "heal")
    assert after(Note(healed=True)) == (verdict, "run")
