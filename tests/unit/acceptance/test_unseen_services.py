"""A guest is proven only if we saw it offer again what it offers today. Otherwise it has a gap with a remedy."""

from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.unseen_services import unseen_services
from pytest_pveha.acceptance.proving_runs import ProvingRun
from pytest_pveha.acceptance.repairs import repairs
from pytest_pveha.logbook.kinds import Services, Timed
from pytest_pveha.terms.completeness import State
from tests.unit.acceptance.conftest import NOW, Lab
from tests.unit.acceptance.test_completeness import BACKUP, CONSENT, answers, spared, turns
from tests.unit.acceptance.test_guest_needs import WEB, Copied, copied, job_restores_web, today, web
from tests.unit.judge.test_guest_dependencies import copy, restart

__all__ = ["copied", "spared"]

MUTE = replace(copy(), ended=False, services=None, lacked_alone=None)


def having(boot: Timed, **services: Any) -> Timed:
    return replace(boot, services=Services([22, 80], compared=True, **services))


@pytest.mark.parametrize(
    ("boot", "gap"),
    [
        pytest.param(having(copy(), from_network=True), None, id="the ports that it offers to the network"),
        pytest.param(having(copy(), declared=True, probed=[80]), None, id="the ports of its probes"),
        pytest.param(replace(restart(), services=None), None, id="its probes after a restart"),
        pytest.param(having(copy(), held=[80], local=[80]), None, id="Docker's port on loopback"),
        pytest.param(having(copy(), unseen=["cups.service"], not_awaited=["cups.service"]), None, id="on demand"),
        pytest.param(having(copy(), unseen=["port 49670"], probed=[80]), None, id="its probes say what matters"),
        pytest.param(MUTE, gaps.SERVICES_UNSEEN, id="a first response"),
        pytest.param(replace(copy(), services=Services([22])), gaps.SERVICES_UNSEEN, id="ports that we guessed"),
        pytest.param(replace(restart(), services=None, afterwards=Services()), gaps.SERVICES_UNTIMED, id="a late look"),
        pytest.param(having(copy(), newer=["shop.service"]), gaps.BACKUP_LACKS_SERVICES, id="a new unit"),
        pytest.param(having(copy(), unseen=["Docker container a"]), gaps.BACKUP_LACKS_SERVICES, id="a new container"),
        pytest.param(having(copy(), unseen=["the data of scsi1"], probed=[80]), gaps.BACKUP_LACKS_DATA, id="a disk"),
        pytest.param(having(copy(), held=[80]), gaps.APPLICATION_SILENT, id="Docker's port in a copy"),
        pytest.param(having(restart(), held=[80]), gaps.APPLICATION_UNASKED, id="Docker's port after a restart"),
        pytest.param(having(copy(), unseen=["port 49670"]), gaps.MAY_LACK_SERVICES, id="a dynamic port"),
        pytest.param(having(restart(), moved=[443], probed=[443]), gaps.MAY_LACK_SERVICES, id="a floating address"),
    ],
)
def test_each_boot_is_a_proof_or_has_a_gap(boot: Timed, gap: gaps.GapCode | None) -> None:
    found = unseen_services(WEB, boot, has_agent=False, saw_all_it_could=True)
    assert (found and found.code) is gap
    assert found is None or found.remedy or found.lacks


def test_the_first_response_of_an_older_run_only_makes_a_run_due() -> None:
    assert unseen_services(WEB, MUTE, has_agent=False, saw_all_it_could=False) == gaps.SERVICES_UNTIMED()


def test_a_vm_of_which_we_see_nothing_is_tried_again_with_a_probe(lab: Lab, copied: Copied) -> None:
    copied(MUTE)
    assert (web(lab).state, job_restores_web(lab)) == (State.UNPROVABLE, False)
    assert lab.record()["answer"]["lead"].startswith("If a node fails, db is back within")
    lab.blocks["guests"][1]["probes"] = [{"tcp": {"host": "10.0.0.2", "port": 80}}]
    assert job_restores_web(lab)


def test_a_service_that_is_newer_than_the_backup_needs_a_new_one(lab: Lab, copied: Copied) -> None:
    copied(having(copy(), newer=["shop.service"]))
    (repair,) = repairs(lab.status(guests=today()))
    assert repair.commands == ("vzdump 102 --storage pbs  # on pve1",)
    assert [job_restores_web(lab, guests=today(at)) for at in (0, NOW.timestamp())] == [False, True]


def test_a_restart_beside_running_guests_proves_nothing_by_itself(lab: Lab) -> None:
    turns(lab, **answers(web={"boot": restart().to_json(), "expected": [130, 215]}))
    assert web(lab).has_gap(gaps.ONLY_RESTARTED)
    assert f'`- {{id: "{WEB}", starts_alone: true}}`' in web(lab).remedy
    assert web(lab, guests=today(has_own_node=True)).state is State.PROVEN
    lab.blocks |= {"backup": BACKUP, "consent": CONSENT}
    assert web(lab).proving_run == ProvingRun(restore=WEB)
    lab.blocks["guests"][1]["starts_alone"] = True
    assert web(lab).state is State.PROVEN
    assert "For web, the time holds only if no other guest is needed." in lab.record()["answer"]["limits"]
