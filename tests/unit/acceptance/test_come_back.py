"""The record answers whether production would come back."""

import pytest

from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.record_text import document
from pytest_pveha.logbook.kinds import BootLine, GuestOutlook, OutlookLine, RecoveryTimes, Services, Timed
from pytest_pveha.terms.come_back import MAY_MISS_RTO, QUESTION
from pytest_pveha.terms.verdicts import COME_BACK
from tests.support.journal_builder import TEST, Entry
from tests.unit.acceptance.conftest import Lab
from tests.unit.acceptance.test_completeness import CONSENT
from tests.unit.acceptance.test_record import PASSED, how_far


def boots_in(seconds: float) -> tuple[Entry]:
    guest = GuestOutlook("db", ha=True, restarts=True, nodes=["pve2"], rto=300, has_own_node=True)
    earlier = RecoveryTimes(boots={"vm:102": Timed(seconds, seconds, "r0", Timed.RESTART, ended=True)})
    return (Entry("outlook", OutlookLine({"vm:102": guest}, [], earlier).to_json()),)


def result(lab: Lab) -> str:
    (table,) = (table for table in document(lab.combined(), grouped=True).tables if table.title == QUESTION)
    return table.rows[0][1]


@pytest.mark.parametrize(("boot", "shown"), [(20, "accepted"), (120, "shown in part"), (245, "rejected")])
def test_the_classic_power_cut_answers_for_production(lab: Lab, boot: float, shown: str) -> None:
    lab.run(more=boots_in(boot))
    assert lab.record()["classic"][1]["shown"] == shown


@pytest.mark.parametrize(("boot", "waits", "blames_waits"), [(12.2, 150, True), (110.2, 52, False)])
def test_a_guest_that_may_be_late_has_its_bound_rounded_up_and_the_remedy_for_its_larger_part(
    lab: Lab, boot: float, waits: float, blames_waits: bool
) -> None:
    settings = {"memory": "2048"}
    outlook = GuestOutlook("db", ha=True, restarts=True, nodes=["pve2"], rto=300, waits=waits, settings=settings)
    earlier = RecoveryTimes(boots={"vm:102": Timed(boot, boot, "r0", Timed.RESTART, ended=True, settings=settings)})
    lab.run(more=(Entry("outlook", OutlookLine({"vm:102": outlook}, [], earlier).to_json()),))
    (guest,) = (needed for needed in lab.status().requirements if needed.id == "vm:102")
    assert guest.gap is not None
    assert (guest.gap.fields["latest"], "max_workers" in guest.remedy) == (368, blames_waits)


def test_a_rejection_stays_until_the_guest_boots_faster(lab: Lab) -> None:
    lab.run(more=boots_in(245))
    lab.run(test=None, more=boots_in(245))
    assert lab.record()["verdict"] == "rejected"
    lab.run(more=boots_in(20))
    assert how_far(lab.record()) == PASSED


def test_a_warning_about_another_guest_replaces_no_rejection(lab: Lab) -> None:
    lab.run(more=boots_in(245))
    late = lab.record()["come_back"]
    warning = MAY_MISS_RTO("vm:101", rto=300, latest=310).to_json()
    entry = {"id": COME_BACK, "title": "", "verdict": "accepted", "reason": "", "findings": [warning], "claims": []}
    lab.run(test=None, judged={"tests": [entry], "come_back": late})
    assert lab.record()["verdict"] == "rejected"


def test_the_remedy_for_a_protected_recovery_node_names_its_protection(lab: Lab) -> None:
    lab.blocks["consent"] = CONSENT | {"never_touch": {"nodes": ["pve2", "pve3"]}}
    lab.run(more=boots_in(20))
    (guest,) = (needed for needed in lab.status().requirements if needed.id == "vm:102")
    assert "pve2 from `consent.never_touch`" in guest.remedy


def test_an_update_ends_what_was_shown(lab: Lab) -> None:
    lab.run(more=boots_in(20))
    assert result(lab).startswith("not proven yet\nNo run saw its hardware, network and storage work")
    lab.run(test=None, pve={"pve1": "9.2.1"})
    assert result(lab).startswith("not proven yet\nIts last answer no longer counts. Updated since: ")


def test_the_record_keeps_what_an_earlier_copy_has_lacked(lab: Lab) -> None:
    """The verdicts of 0.7.0 have only the restart that followed."""
    lacking = Services([22], compared=True, closed=[8080])
    lab.run(more=(Entry("boot", BootLine("vm:102", True, 1, True, lacking).to_json(), TEST),))
    lab.run(more=boots_in(20))
    (guest,) = (needed for needed in lab.status().requirements if needed.id == "vm:102")
    assert guest.gap == gaps.COPY_LACKS_SERVICES(missing=["port 8080"])
