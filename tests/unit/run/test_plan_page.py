"""A plan fits one screen, and leaves out no harm to production to do so."""

from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.results.report.plan import PlanPage
from pytest_pveha.results.report.plan_screen import ROWS, with_short_lists
from pytest_pveha.results.report.price import HEADING
from pytest_pveha.run.plan import canonical, parse
from pytest_pveha.run.planning.answer import PreflightAnswer
from pytest_pveha.run.planning.limits import SLOW_RESTORE
from pytest_pveha.terms.fault_kinds import KINDS
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.price import DAMAGE, STOPS
from pytest_pveha.terms.run_plan import Gap, RunPlan

IDS = [f"vm:{101 + number}" for number in range(40)]
RESTARTED = IDS[:8]
SHUT_DOWN = IDS[8:11]
MIGRATED = IDS[11:]
RISKS = [f"risk {number} concerns {', '.join(MIGRATED[number:][:12])}, so we would miss it" for number in range(5)]


def guest(sid: str, crashes: int = 0, restarts: int = 0, migrations: int = 0, downtime: int = 0) -> dict[str, Any]:
    figures = {"crashes": crashes, "restarts": restarts, "migrations": migrations, "downtime": downtime}
    return {"id": sid, "name": f"production-server-{sid[3:]}", "ha": sid not in SHUT_DOWN, **figures}


def document(guests: list[dict[str, Any]], kinds: list[str]) -> RunPlan:
    """Return a plan with one test for each kind of fault, for which pve1 is emptied."""
    tests = [
        {
            "id": f"t.py::test_{kind}", "title": "It holds.", "role": "other-1", "destructive": True, "event": None,
            "blast": "one node", "breaks": [kind], "families": [by_kind()[kind].family], "expected_seconds": 300,
            "site_reset": False, "targets": [{"name": "pve1", "guests": []}],
        }
        for kind in kinds
    ]  # fmt: skip
    off = {one["id"]: "it has a device of pve1" for one in guests if one["id"] in SHUT_DOWN}
    stored = {
        "schema": 1, "inventory": "site.yml", "inventory_sha256": "", "node_digest": "",
        "site": "office", "simulated": False, "cluster": "prod", "nodes": ["pve1", "pve2", "pve3"], "connected": True,
        "window": None, "unplaced": [], "scope": "covering", "tests": tests,
        "emptied": [{"node": "pve1", "moves": {}, "stops": off}],
        "price": {
            "guests": guests,
            "total": {key: sum(one[key] for one in guests) for key in (*STOPS, "downtime")},
            "stalls": {"faults": 3, "seconds": 45, "guests": [one["id"] for one in guests]},
        },
    }  # fmt: skip
    return parse(canonical(stored), "plan.json")


SPARED = [
    *(guest(sid, restarts=2, downtime=80) for sid in RESTARTED),
    *(guest(sid, restarts=1, downtime=4800) for sid in SHUT_DOWN),
    *(guest(sid, migrations=2) for sid in MIGRATED),
]
CRASHED = [guest(sid, 10 + at % 4, at % 3, at % 5, 3000 + 60 * at) for at, sid in enumerate(IDS)]


@pytest.mark.parametrize(("guests", "going_down"), [(SPARED, RESTARTED + SHUT_DOWN), (CRASHED, IDS)])
def test_a_night_for_40_guests_fits_one_screen_with_all_its_harm(guests: list[Any], going_down: list[str]) -> None:
    trouble = [PreflightAnswer("no", f"The token has right {number}", "it lacks that") for number in range(9)]
    page = PlanPage(document(guests, list(by_kind())), "", {}, risks=RISKS, trouble=trouble, next_step="pveha run")
    rows = page.lines(width=80)
    assert len(rows) <= ROWS
    assert max(map(len, rows)) <= 80
    assert (rows[0], rows[-1]) == (HEADING, "next: pveha run")
    production = " ".join(" ".join(rows[: rows.index("")]).split())
    side_effects = [kind.side_effect for kind in KINDS.values() if kind.side_effect]
    harm = [*going_down, *side_effects, "SHUT DOWN", "45 s", *(f"risk {number}" for number in range(5))]
    assert [words for words in harm if words not in production] == []
    assert (DAMAGE in production) is (guests is CRASHED)


def test_the_details_name_every_guest_and_test() -> None:
    text = "\n".join(PlanPage(document(SPARED, list(by_kind())), "", risks=RISKS).lines(details=True))
    wanted = [*(f"{one['id']} {one['name']}" for one in SPARED), *RISKS, *(f"test_{kind}" for kind in by_kind())]
    assert [words for words in wanted if words not in text] == []


@pytest.mark.parametrize(("sid", "warns"), [(SHUT_DOWN[0], True), (RESTARTED[0], False)])
def test_a_plan_says_that_a_lost_test_machine_prolongs_a_shutdown(sid: str, warns: bool) -> None:
    lines = PlanPage(document([guest(sid, restarts=1, downtime=1500)], ["power-cut"]), "").lines()
    assert any("this machine fails" in line for line in lines) is warns


def test_a_plan_without_downtime_says_nowhere_that_production_is_down() -> None:
    lines = PlanPage(document([guest("vm:101", migrations=2)], ["clean-reboot", "power-cut"]), "").lines()
    assert "none goes down" in lines[1]
    assert [line for line in lines if "RTO" in line or "may go down" in line or "may be down" in line] == []


def test_a_guest_that_is_only_cut_off_shares_no_row_with_untouched_ones() -> None:
    lines = PlanPage(document([guest("vm:101", downtime=180), guest("vm:102")], ["ceph-network-cut"]), "").lines()
    assert [line.split()[3:5] for line in lines[3:5]] == [["3", "min"], ["none", "vm:102"]]


def test_a_plan_makes_room_for_the_consent_if_it_can() -> None:
    page = PlanPage(document(SPARED[-3:], list(by_kind())[:20]), "")
    assert len(page.lines(width=80, following=["a line"] * 20)) <= ROWS - 20 < len(page.lines(width=80))
    assert page.lines(width=80, following=["a line"] * ROWS) == page.lines(width=80)


@pytest.mark.parametrize("asks", [False, True])
def test_questions_displace_the_timetable_but_no_guests_name(asks: bool) -> None:
    page = PlanPage(document(SPARED[-3:], ["power-cut"]), "")
    whole = page.lines(width=80)
    lines = page.lines(width=80, following=["a line"] * (ROWS - len(whole)), asks=asks)
    assert (" from  fault" in lines) is not asks
    assert lines[: lines.index("")] == whole[: whole.index("")]


def test_a_plan_whose_estimate_exceeds_a_limit_does_not_say_that_it_foresees_nothing() -> None:
    planned = replace(document(SPARED[-3:], ["power-cut"]), stays_unproven=())
    slow = SLOW_RESTORE("vm:101", seconds=7200, key="objectives.restore_rto", limit=3600)
    calm, warned = (" ".join(PlanPage(planned, "", exceeded_limits=found).lines()) for found in ([], [slow]))
    assert ("foresee" in calm, "foresee" in warned, slow.text in warned) == (True, False, True)


def test_only_long_lists_of_guests_are_shortened() -> None:
    text = "ct:1 on pve1, vm:2 on pve2, vm:3 on pve1, vm:4 on pve3. Also vm:5, vm:6, vm:7."
    assert with_short_lists(text) == "ct:1 on pve1 and 3 more. Also vm:5, vm:6, vm:7."


@pytest.mark.parametrize("kinds", [["power-cut"], list(by_kind())])
def test_a_known_rejection_comes_first_with_its_remedy_however_full_the_screen(kinds: list[str]) -> None:
    disk = Finding("disks", "fail", "rejected", "vm:101 has a local disk", remedy="Move the disk")
    lines = PlanPage(document(SPARED, kinds), "", {}, risks=RISKS, rejections=[disk]).lines()
    assert (disk.text in lines[0], disk.remedy in lines[1], lines[-1].partition(":")[0]) == (
        True,
        True,
        "NOT ALL CLEAR",
    )


def test_the_plan_does_not_repeat_the_list_of_repairs() -> None:
    failure = Gap("vm:101", "web", "It came back too late.", "Let it boot faster.")
    planned = replace(document(SPARED[-3:], ["power-cut"]), stays_unproven=(failure,))
    lines = PlanPage(planned, "", {}, will_reject=True, awaiting_repairs={"vm:101"}).lines()
    assert [line for line in lines if failure.why in line or failure.remedy in line] == []
    assert "will stay unproven: web. See the repairs above." in lines
    assert lines[-1].partition(":")[0] == "NOT ALL CLEAR"


def test_a_full_screen_shortens_a_notice_only_by_whole_sentences() -> None:
    first = f"{', '.join(IDS[:12])} have no probe, so nobody measures when they are back."
    notices = [f"{first} Give them one.", first]
    lines = PlanPage(document(SPARED, list(by_kind())), "", risks=RISKS * 4, notices=notices).lines()
    assert lines[-2:] == [first, first]
