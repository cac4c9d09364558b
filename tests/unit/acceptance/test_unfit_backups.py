"""An HA guest's restore stays open while its backup is missing, too old, incomplete, or another guest's."""

import pytest

from pytest_pveha.acceptance.repairs import repairs
from pytest_pveha.hooks.acceptance_record import outlook_of
from pytest_pveha.readiness.backups import FOREIGN, NO_BACKUP
from pytest_pveha.readiness.check import REGISTERED
from pytest_pveha.run.read_present_site import CheckAnswer, HaGuest
from pytest_pveha.terms.completeness import State
from pytest_pveha.terms.finding import Finding
from tests.unit.acceptance.conftest import Lab
from tests.unit.acceptance.test_completeness import BACKUP, commands, finish, open_, restored, spared
from tests.unit.acceptance.test_what_counts import complete, look

__all__ = ["complete", "spared"]

AGE, DISKS = (REGISTERED["backups"][name].code for name in ("backups-recent", "backups-whole"))
OLD = AGE("vm:102", hours=480.0, limit=93600, is_overdue=True)
LACKS_A_DISK = DISKS("vm:102", "scsi1 (ceph:vm-102-disk-1)", disks=["scsi1"])
HIDDEN = AGE.unknown("we can't tell whether there is a backup of vm:102", unseen=["vm:102"])
OPEN = {"restore": State.UNPROVABLE, "restore:vm:102": State.UNPROVABLE}


@pytest.fixture
def site(complete: Lab) -> Lab:
    complete.blocks["backup"] = BACKUP | {"max_age": "26 h"}
    restored(complete, "vm:101")
    return complete


def seen(*findings: Finding) -> dict[str, object]:
    return look(CheckAnswer("backups-recent", findings))


@pytest.mark.parametrize("finding", [OLD, LACKS_A_DISK, HIDDEN, NO_BACKUP("vm:102"), FOREIGN("vm:102")])
def test_an_unfit_backup_keeps_the_record_open_and_rejects_nothing(site: Lab, finding: Finding) -> None:
    assert open_(site, **seen(finding)) == OPEN
    assert site.status(**seen(finding)).verdict != "rejected"
    assert open_(site, **seen()) == {}


@pytest.mark.parametrize(
    "finding",
    [AGE("vm:102", hours=96.0, limit=93600, is_overdue=False), DISKS("vm:102", disks=[]), NO_BACKUP("vm:999")],
    ids=["guessed limit", "bind mount", "no HA guest"],
)
def test_other_findings_only_warn(site: Lab, finding: Finding) -> None:
    assert open_(site, **seen(finding)) == {}


def test_the_classic_test_names_the_disk_and_the_age(site: Lab) -> None:
    why = finish(site, **seen(OLD, LACKS_A_DISK)).classic("restore").why
    assert ("480" in why, "vm-102-disk-1" in why) == (True, True)


@pytest.mark.parametrize("names", [["restore"], ["restore:vm:102"], ["restore", "restore:vm:102"]])
def test_the_signer_accepts_only_that_guests_restore(site: Lab, names: list[str]) -> None:
    assert open_(site, *names, **seen(OLD)) == {"restore:vm:102": State.EXCEPTED}


def test_no_run_is_asked_for(site: Lab) -> None:
    assert commands(site, **seen(OLD)) == ["pveha acceptance lab.yml --accept restore,restore:vm:102"]


def test_a_plan_names_it_before_the_first_run(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    outlook = outlook_of(lab.status(**seen(LACKS_A_DISK)))
    assert ("restore:vm:102" in [gap.id for gap in outlook.gaps], outlook.will_reject) == (True, False)


def test_old_backups_share_one_repair(site: Lab) -> None:
    older = AGE("vm:101", hours=481.0, limit=93600, is_overdue=True)
    guests = {sid: HaGuest("", "pve1") for sid in ("vm:101", "vm:102")}
    (repair,) = repairs(site.status(**seen(OLD, older), guests=guests))
    assert [command.split()[:2] for command in repair.commands] == [["vzdump", "101"], ["vzdump", "102"]]
