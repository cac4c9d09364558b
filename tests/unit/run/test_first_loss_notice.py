"""The plan warns that a site's first run asks whether to go on after the first node loss."""

from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.judge.proofs import Cell, Proof
from pytest_pveha.results.history import History
from pytest_pveha.results.report.plan_screen import COLUMNS
from pytest_pveha.run.planning.notices import first_loss_notice
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.terms.words import short
from tests.unit.run.selection.stand_ins import stand_in

PROVEN = History(proofs=(Proof(Cell("power-cut", "", "pve1"), "2026-03-01", "a"),))


def site(wish: str) -> Any:
    return SimpleNamespace(simulated=False, model=SimpleNamespace(consent=SimpleNamespace(after_first_loss=wish)))


def breaking(kind: str, event: str) -> Any:
    return stand_in(Declared(breaks=(kind,)), id=event, event=event)


KILL = breaking("guest-killed", "kill")
CUT = breaking("power-cut", "cut")
CRASH = breaking("kernel-crash", "crash")


@pytest.mark.parametrize(
    ("wish", "history", "tests", "said"),
    [
        ("ask", History(), [KILL, CUT, CRASH], True),
        ("continue", History(), [KILL, CUT, CRASH], False),
        ("ask", PROVEN, [KILL, CUT, CRASH], False),
        ("ask", History(), [KILL, CUT, CUT], False),
        ("ask", History(), [KILL], False),
    ],
)
def test_it_is_said_if_tests_would_be_left(wish: str, history: History, tests: list[Any], said: bool) -> None:
    assert (first_loss_notice(site(wish), history, tests) is not None) is said


def test_a_full_screen_keeps_the_advice() -> None:
    notice = first_loss_notice(site("ask"), History(), [CUT, CRASH])
    assert notice is not None
    assert "`after_first_loss: continue`" in short(notice, COLUMNS)
