"""An exception lasts while its subject and its reason are the same, for a year at most."""

import json
import shutil
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.acceptance import earlier_records
from pytest_pveha.acceptance.audit.recompute import recompute
from pytest_pveha.acceptance.folder import write_record
from pytest_pveha.acceptance.overview import standing
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.repetition import due_run
from pytest_pveha.acceptance.requirements import by_name, evaluate
from pytest_pveha.acceptance.stored_record import AcceptedGap, EarlierRecord
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import UsageError
from pytest_pveha.logbook.evidence.manifest import RECORD, write_manifest
from pytest_pveha.logbook.upgrade import records
from pytest_pveha.results.history.present_site import HaGuest, PresentSite
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.finding import Finding
from tests.unit.acceptance.conftest import NODES, NOW, POWER, Lab
from tests.unit.acceptance.test_completeness import add_container, answers, passing_over, spared, turn, turns
from tests.unit.acceptance.test_files import pveha
from tests.unit.acceptance.test_recompute import Signer, failing, is_confirmed, signer

__all__ = ["signer", "spared"]

MAYBE_LATE = {"in_time": "maybe", "result": "warning", "expected": [140, 310]}
WEB = AcceptedGap(Kind.GUEST, "vm:102", "web", "uuid-1", gaps.MAY_MISS_RTO.name, "2026-01-10")


@dataclass
class Owner:
    """Whoever writes the lab's records."""

    lab: Lab
    monkeypatch: pytest.MonkeyPatch

    def write(self, day: int, *accepted: str, **options: Any) -> Path:
        self.monkeypatch.setattr(LiveClock, "utc", lambda clock: NOW + timedelta(day))
        present = options.pop("present", PresentSite())
        return write_record(self.lab.reports, self.lab.inventory(), present, accepted=accepted, **options).folder


@pytest.fixture
def owner(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> Owner:
    """All is proven, except that web may miss its RTO."""
    turns(lab, **answers(web=MAYBE_LATE))
    return Owner(lab, monkeypatch)


def content_of(folder: Path) -> dict[str, Any]:
    return json.loads((folder / RECORD).read_bytes())


def state_of_web(lab: Lab, **present: Any) -> State:
    return by_name("vm:102", lab.status(**present).requirements).state


def edit(folder: Path, change: Callable[[Any], object]) -> None:
    content = content_of(folder)
    change(content)
    (folder / RECORD).write_text(json.dumps(content))


def handing_on(exception: AcceptedGap) -> EarlierRecord:
    return EarlierRecord("20260110T000000Z", "", "20260109", (exception,))


@pytest.mark.parametrize(
    ("old", "now", "state"),
    [
        ({}, HaGuest("web", "pve1", identity="uuid-1"), State.EXCEPTED),
        ({"name": "renamed"}, HaGuest("web", "pve1", identity="uuid-1"), State.EXCEPTED),
        ({}, HaGuest("web", "pve1", identity="uuid-2"), State.UNPROVABLE),
        ({"identity": ""}, HaGuest("web", "pve1"), State.EXCEPTED),
        ({"identity": "", "name": "testbox"}, HaGuest("web", "pve1"), State.UNPROVABLE),
        ({"reason": gaps.NO_AGENT.name}, HaGuest("web", "pve1", identity="uuid-1"), State.UNPROVABLE),
        ({"given": "2025-02-02"}, HaGuest("web", "pve1", identity="uuid-1"), State.EXCEPTED),
        ({"given": "2025-02-01"}, HaGuest("web", "pve1", identity="uuid-1"), State.UNPROVABLE),
    ],
)
def test_it_needs_the_same_guest_and_reason_within_a_year(lab: Lab, old: Any, now: HaGuest, state: State) -> None:
    turn(lab, "pve1", judged=answers(web=MAYBE_LATE))
    site = replace(lab.status(guests={"vm:102": now}).evidence, zone=NOW.tzinfo)
    status = evaluate(site, earlier=handing_on(replace(WEB, **old)))
    assert by_name("vm:102", status.requirements).state is state


def test_the_attestation_does_not_outlast_it(lab: Lab) -> None:
    turn(lab, "pve1", judged=answers(web=MAYBE_LATE))
    status = evaluate(lab.status().evidence, earlier=handing_on(replace(WEB, given="2025-02-20")))
    assert status.until == date(2026, 2, 19)


def test_one_code_with_another_cause_is_another_reason(lab: Lab) -> None:
    def refused(code: str) -> Any:
        turn(lab, "pve1", judged=passing_over(Finding(code, "unsafe", "not proven", "no", subject="pve3")))
        return lab.status().evidence

    (exception,) = evaluate(refused("clean-stops-not-granted"), ["pve3"]).exceptions
    for code, state in (("clean-stops-not-granted", State.EXCEPTED), ("no-room-to-evacuate", State.UNPROVABLE)):
        assert by_name("pve3", evaluate(refused(code), earlier=handing_on(exception)).requirements).state is state


def test_another_lost_service_is_another_reason(lab: Lab) -> None:
    def without(*ports: int) -> Any:
        services = {"compared": True, "closed": list(ports)}
        boot = {"low": 20, "high": 20, "run": "r1", "by": "restart", "ended": True, "services": services}
        turn(lab, "pve1", judged=answers(web={"boot": boot}))
        return lab.status().evidence

    (exception,) = evaluate(without(3000), ["web"]).exceptions
    for ports, state in (((3000,), State.EXCEPTED), ((3000, 5432), State.UNPROVABLE)):
        assert by_name("vm:102", evaluate(without(*ports), earlier=handing_on(exception)).requirements).state is state


@pytest.mark.parametrize(("reason", "lost"), [(gaps.HOME_RULED_OUT, []), (gaps.NO_AGENT, ["pve2"])])
def test_an_accepted_container_waits_for_the_turn_of_its_node(lab: Lab, reason: Any, lost: list[str]) -> None:
    turns(lab)
    add_container(lab)
    site = lab.status(guests={"ct:200": HaGuest("dns", "pve2")}).evidence
    status = evaluate(site, earlier=handing_on(AcceptedGap(Kind.GUEST, "ct:200", "dns", "", reason.name, "2026-01-10")))
    assert due_run(status, [POWER], NODES).nodes == lost
    assert by_name("ct:200", status.requirements).state is (State.MISSING if lost else State.EXCEPTED)


def test_each_released_reason_is_a_gap_that_no_run_can_close() -> None:
    codes = [code for code in vars(gaps).values() if isinstance(code, gaps.GapCode)]
    assert set(records._REASONS.values()) <= {c.name for c in codes if c.state is State.UNPROVABLE}


@pytest.mark.slow
def test_later_records_and_the_status_keep_it_with_its_date(lab: Lab, owner: Owner) -> None:
    owner.write(0, "web")
    owner.write(7)
    third = owner.write(14)
    record = content_of(third)
    assert record["completeness"]["complete"]
    assert [(row["id"], row["given"]) for row in record["exceptions"]] == [("vm:102", "2026-02-01")]
    assert "2026-02-01" in record["completeness"]["attestation"]
    assert is_confirmed(third)
    row = standing(lab.reports, lab.inventory(), NOW)
    assert row.acceptance.is_complete
    assert row.due[-1].faults == ("web",)


@pytest.mark.slow
def test_it_outlasts_a_record_in_which_the_guest_has_another_gap(lab: Lab, owner: Owner) -> None:
    owner.write(0, "web")
    expired = content_of(owner.write(100))
    assert {row["state"] for row in expired["completeness"]["requirements"]} == {State.MISSING}
    assert state_of_web(lab) is State.EXCEPTED


@pytest.mark.slow
@pytest.mark.parametrize("is_recorded", [True, False])
def test_a_proof_ends_it_for_good(lab: Lab, owner: Owner, is_recorded: bool) -> None:
    owner.write(0, "web")
    turn(lab, "pve1", judged=answers(web=MAYBE_LATE))
    assert state_of_web(lab) is State.EXCEPTED
    turn(lab, "pve1")
    if is_recorded:
        owner.write(1)
    turn(lab, "pve1", judged=answers(web=MAYBE_LATE))
    assert state_of_web(lab) is State.UNPROVABLE


@pytest.mark.slow
def test_the_owner_withdraws_it_and_no_older_record_brings_it_back(lab: Lab, owner: Owner) -> None:
    owner.write(0, "web")
    with pytest.raises(UsageError, match="--withdraw mail"):
        owner.write(1, withdrawn=["mail"])
    pveha("acceptance", "--no-connect", lab.path, "--reports", lab.reports, "--withdraw", "web")
    newest = earlier_records.record_folders(lab.reports / "lab")[-1]
    assert (content_of(newest)["exceptions"], state_of_web(lab)) == ([], State.UNPROVABLE)
    assert is_confirmed(newest)
    (newest / RECORD).unlink()
    assert state_of_web(lab) is State.UNPROVABLE


@pytest.mark.slow
def test_only_an_intact_record_hands_it_on(lab: Lab, owner: Owner, signer: Signer) -> None:
    folder = owner.write(0, "web")
    assert state_of_web(lab) is State.EXCEPTED
    edit(folder, lambda content: content["exceptions"][0].update(given="2026-02-02"))
    assert state_of_web(lab) is State.UNPROVABLE
    write_manifest(folder)  # the signature still belongs to the old one
    assert state_of_web(lab) is State.UNPROVABLE


@pytest.mark.slow
def test_neither_a_scan_nor_a_killed_writer_ends_it(lab: Lab, owner: Owner) -> None:
    first = owner.write(0, "web")
    (first / "acceptance-signed.pdf").write_bytes(b"%PDF-1.4")
    (owner.write(1) / "MANIFEST").unlink()
    assert state_of_web(lab) is State.EXCEPTED
    renewed = owner.write(2)
    assert content_of(renewed)["continues"]["folder"] == first.name
    assert is_confirmed(renewed)


@pytest.mark.slow
def test_a_released_record_hands_it_on_if_its_sentence_tells_the_reason(lab: Lab, owner: Owner) -> None:
    folder = owner.write(0, "web")
    edit(folder, lambda content: content.pop("exceptions"))
    write_manifest(folder)
    assert state_of_web(lab) is State.EXCEPTED
    edit(folder, lambda content: content["completeness"]["requirements"][-1].update(why="The inventory waives it."))
    write_manifest(folder)
    assert state_of_web(lab) is State.UNPROVABLE


@pytest.mark.slow
def test_verify_holds_it_against_the_record_that_it_comes_from(owner: Owner, signer: Signer) -> None:
    first = owner.write(0, "web")
    second = owner.write(7)
    signer.forge(second, lambda inputs: inputs["earlier_record"]["exceptions"][0].update(given="2026-02-05"))
    assert failing(second) == ["inputs.json"]
    shutil.rmtree(first)
    assert failing(second) == []
    assert any("NOT CHECKED" in line and first.name in line for line in recompute(second).lines)
