"""A record names the one that it continues, and a job writes none that would say the same."""

import io
import sys
from datetime import timedelta
from typing import Any

import pytest

from pytest_pveha.acceptance.after_a_job import mark_end_of_job
from pytest_pveha.acceptance.earlier_records import record_folders
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.logbook.evidence.manifest import RECORD, digest
from pytest_pveha.results.history.present_site import CheckAnswer, PresentSite
from tests.unit.acceptance.conftest import NOW, Lab
from tests.unit.acceptance.test_completeness import answers, spared, turn
from tests.unit.acceptance.test_exceptions import MAYBE_LATE, Owner, content_of, owner
from tests.unit.acceptance.test_files import pages, pveha
from tests.unit.acceptance.test_gaps import FAILURE
from tests.unit.acceptance.test_recompute import is_confirmed
from tests.unit.acceptance.test_updated_packages import software

__all__ = ["owner", "spared"]

pytestmark = pytest.mark.slow


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def test_a_renewal_says_what_changed_and_what_was_proven(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    writer = Owner(lab, monkeypatch)
    for node in ("pve1", "pve2"):
        turn(lab, node, software=software())
    first = writer.write(0)
    turn(lab, "pve1", software=software("corosync"))
    second = writer.write(7)
    assert (content_of(first)["continues"], content_of(first)["completeness"]["complete"]) == (None, False)
    assert content_of(second)["continues"] == {
        "folder": first.name,
        "sha256": digest(first / RECORD),
        "changes": ["now “not proven yet”: pve2", "corosync: 1 → 2"],
        "proven": ["Power cut", "pve1", "db", "web"],
        "needs_signature": True,
    }
    assert first.name in pages((second / "acceptance.pdf").read_bytes())[1]
    assert is_confirmed(second)


def test_only_a_new_concession_needs_another_signature(lab: Lab, owner: Owner) -> None:
    def asks_for_a_signature(day: int, *accepted: str) -> bool:
        first_page = pages((owner.write(day, *accepted) / "acceptance.pdf").read_bytes())[0]
        assert "Place and date" in first_page
        return "file this one with it" not in " ".join(first_page.split())

    owner.write(0)
    assert [asks_for_a_signature(1, "web"), asks_for_a_signature(2)] == [True, False]
    lab.blocks["objectives"]["tiers"]["silver"]["rto"] = "9 min"
    assert [asks_for_a_signature(3), asks_for_a_signature(4)] == [True, False]
    turn(lab, "pve1", **answers(web=MAYBE_LATE))
    assert not content_of(owner.write(5))["continues"]["needs_signature"]


@pytest.mark.parametrize(
    ("day", "present", "is_new"),
    [(7, {}, False), (100, {}, True), (7, {"checks": [CheckAnswer("links", (FAILURE,))]}, True)],
)
def test_a_job_writes_a_record_only_for_another_state(owner: Owner, day: int, present: Any, is_new: bool) -> None:
    first = owner.write(0, "web")
    assert (owner.write(day, present=PresentSite(**present), only_if_changed=True) != first) is is_new


def test_only_the_command_right_after_a_job_keeps_the_old_record(lab: Lab, owner: Owner) -> None:
    site = lab.reports / "lab"
    patch = owner.monkeypatch

    def records_after_the_command() -> int:
        assert pveha("acceptance", "--no-connect", lab.path, "--reports", lab.reports) == 6  # web is unproven
        return len(record_folders(site))

    patch.setattr(LiveClock, "utc", lambda clock: NOW)
    assert records_after_the_command() == 1
    mark_end_of_job(site)
    assert [records_after_the_command(), records_after_the_command()] == [1, 2]
    mark_end_of_job(site)
    patch.setattr(LiveClock, "utc", lambda clock: NOW + timedelta(hours=1))
    assert records_after_the_command() == 3
    mark_end_of_job(site)
    patch.setattr(sys, "stdin", Terminal())
    assert records_after_the_command() == 4
