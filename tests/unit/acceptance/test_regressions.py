"""A record is compared with the last accepted one, and says what is worse until that is gone or accepted."""

from dataclasses import replace
from datetime import timedelta

import pytest

from pytest_pveha.acceptance.comparison import what_is_worse
from pytest_pveha.acceptance.earlier_records import newest_record
from pytest_pveha.acceptance.measuring_again import kinds_to_boot
from pytest_pveha.acceptance.overview import site_row
from pytest_pveha.acceptance.regressions import slowed_kinds
from pytest_pveha.acceptance.repetition import DueRun, due_steps
from pytest_pveha.results.history import entry
from pytest_pveha.results.history.figures import BOOT, Figure
from pytest_pveha.results.history.present_site import HaGuest
from pytest_pveha.results.history.samples import FENCING, MASTER, Sample
from tests.unit.acceptance.conftest import NODES, NOW, POWER, Lab, restore_test
from tests.unit.acceptance.test_completeness import BACKUP, answers, booted, spared, turn
from tests.unit.acceptance.test_exceptions import Owner, content_of
from tests.unit.acceptance.test_updated_packages import software

__all__ = ["spared"]

UPDATED = software("qemu-server")
RESTORES = [restore_test("vm:101"), restore_test("vm:102")]


def boot(seconds: float) -> Figure:
    return Figure(Sample(BOOT, "vm:101", RESTORES[0], "guest-restored", seconds, seconds, seconds), "copy")


def fence(seconds: float) -> Figure:
    return Figure(Sample(FENCING, MASTER, "power_loss[other-1]", "power-cut", seconds, seconds, seconds), "power-cut")


@pytest.fixture
def measured(monkeypatch: pytest.MonkeyPatch) -> dict[str, list[Figure]]:
    """Run → its figures, which the lab's journals are too plain for."""
    by_run: dict[str, list[Figure]] = {}
    monkeypatch.setattr(entry, "figures", lambda facts, *_: by_run.get(facts.opened.run, []))
    return by_run


@pytest.fixture
def slowed(lab: Lab, measured: dict[str, list[Figure]], monkeypatch: pytest.MonkeyPatch) -> Owner:
    """After an accepted record and an update, db boots in 60 s instead of 20 s."""
    owner = Owner(lab, monkeypatch)
    measured |= {"r3": [boot(20), fence(180)], "r6": [boot(60), fence(182)]}
    for node in NODES:
        turn(lab, node, software=software())
    owner.write(-28)
    for node in NODES:
        turn(lab, node, judged=answers(booted(60, 60) | {"expected": [180, 265]}), software=UPDATED)
    return owner


def test_the_words_lead_with_the_signed_time_and_name_term_figure_and_version(slowed: Owner) -> None:
    said = what_is_worse(slowed.lab.status())
    assert said == (
        "If a node fails, db is back within 4 min 25 s; before the update, 3 min 45 s. That is 40 s more for the boot. "
        "Worse than before: boot (db) 60.0 s instead of 20.0 s (+200 %). Changed since then: qemu-server: 1 → 2."
    )
    assert site_row(slowed.lab.status()).regression == said
    assert "That is 40 s more for the boot" in (slowed.write(0) / "acceptance.html").read_text()


def test_later_records_keep_the_comparison_until_the_signer_accepts(slowed: Owner) -> None:
    lab = slowed.lab
    said = what_is_worse(lab.status())
    first, second = (content_of(slowed.write(day)) for day in (0, 1))
    assert (first["comparison"], what_is_worse(lab.status())) == (second["comparison"], said)
    assert [(row["of"], row["state"]) for row in first["comparison"]["figures"]] == [(BOOT, "worse"), (FENCING, "same")]

    accepted = content_of(slowed.write(2, "regression"))
    assert (what_is_worse(lab.status()), site_row(lab.status()).regression) == ("", "")
    assert accepted["continues"]["needs_signature"]
    assert not content_of(slowed.write(3))["continues"]["needs_signature"]
    assert sum(newest_record(lab.reports, lab.inventory()).signed.terms["vm:101"].values()) == 265

    slowed.write(4, withdrawn=["regression"])
    assert "boot (db)" in what_is_worse(lab.status())


def test_what_was_not_measured_again_is_not_called_no_worse(slowed: Owner, measured) -> None:
    measured["r6"] = [fence(182)]
    figures = content_of(slowed.write(0))["comparison"]["figures"]
    assert [(row["of"], row["state"]) for row in figures] == [(FENCING, "same"), (BOOT, "missing")]


def test_a_guest_that_is_gone_is_no_regression(slowed: Owner) -> None:
    status = slowed.lab.status(guests={"vm:102": HaGuest("web", "pve1")})
    assert (what_is_worse(status), slowed_kinds(status), slowed_kinds(slowed.lab.status())) == ("", {"vm"}, set())


def due(lab: Lab, days: int, **present) -> DueRun:
    """Return what the job finds so many days after the lab's sixth run."""
    status = lab.status(**present)
    site = replace(status.evidence, now=NOW.replace(month=1, day=6) + timedelta(days))
    return due_steps(replace(status, evidence=site), [POWER, *RESTORES], [POWER], NODES)


@pytest.mark.parametrize(("slow", "tests"), [(boot(60), [RESTORES[0]]), (fence(240), [POWER])])
def test_the_job_measures_again_after_a_change_and_once_after_a_week(slowed: Owner, measured, slow, tests) -> None:
    lab = slowed.lab
    measured |= {"r5": measured["r3"], "r6": [slow]}

    def measures_again(found: DueRun) -> bool:
        return set(tests) <= set(found.only) and any("measured again" in reason for reason in found.reasons)

    assert not measures_again(due(lab, 1))
    assert measures_again(due(lab, 7))
    assert measures_again(due(lab, 1, software=software("proxmox-backup-client")))

    measured["r7"] = [slow]
    turn(lab, "pve1", software=UPDATED)
    assert not measures_again(due(lab, 30))


def test_after_an_update_that_may_slow_boots_one_guest_of_each_kind_must_boot(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    lab.run(software=software())
    assert kinds_to_boot(lab.status(software=UPDATED).evidence) == {"vm"}
    assert kinds_to_boot(lab.status(software=software("corosync")).evidence) == set()
