"""A fault of three shell commands needs consent, is observed, and can be healed from its plan alone."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from pytest_pveha.api import shell_fault
from pytest_pveha.base.errors import NoEffect, PreflightRefused, UnsafeTarget, UsageError
from pytest_pveha.faults.catalogue import FAULTS, Faults, from_plan
from pytest_pveha.faults.fault import about
from pytest_pveha.logbook.open_runs import open_faults
from pytest_pveha.run.approval import not_covered
from pytest_pveha.run.planning.alerts import check_expected
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.footprint import footprint_of
from pytest_pveha.staging.healing.heal_run import described
from pytest_pveha.terms.run_plan import OwnFault
from tests.proof.safeguards.scenario_kit import scenario_of
from tests.proof.safeguards.test_around_a_fault import GRANTED, codes, planned
from tests.simulated.staging.moves.night_kit import HOME, Night
from tests.support.plan_kit import entry, run_plan

CRON = {"inject": "systemctl stop cron", "undo": "systemctl start cron", "healthy": "systemctl is-active --quiet cron"}
FILE = {"inject": "touch /etc/nologin", "undo": "rm -f /etc/nologin", "healthy": "test ! -e /etc/nologin"}


def dropping(rule):
    return {"inject": f"iptables -I {rule}", "undo": f"iptables -D {rule}", "healthy": f"! iptables -C {rule}"}


@pytest.fixture(autouse=True)
def forget_the_fault():
    with patch.dict(FAULTS):
        yield
    if hasattr(Faults, "ours"):
        del Faults.ours


def define(**changes):
    shell_fault(**{"kind": "ours", "family": "process", "resets_node": False, **CRON, **changes})


def ours(night, **limit):
    return Faults(scenario_of(night, "ours")).ours(night.site.nodes[HOME], **limit)


def answers(night):
    return [line.data["answer"] for line in night.lines if line.kind in ("fault.effect", "fault.healed")]


@pytest.mark.parametrize(
    "commands",
    [
        CRON,
        FILE,
        {
            "inject": "/usr/bin/systemctl stop pvestatd",
            "undo": "systemctl restart pvestatd",
            "healthy": "pgrep pvestatd",
        },
        {"inject": "echo 1 > /run/x", "undo": "rm /run/x", "healthy": "! grep -q 1 /run/x"},
        dropping("OUTPUT -p udp --dport 53 -j DROP"),
        dropping("INPUT -s 192.0.2.7 -j DROP"),
    ],
)
def test_effect_and_undo_are_observed(commands):
    define(**commands)
    night = Night()
    with ours(night):
        assert answers(night) == ["yes"]
    assert answers(night) == ["yes", "yes"]


@pytest.mark.parametrize(
    ("changes", "answer"), [({"inject": "true"}, "no"), ({"healthy": f"{CRON['healthy']} || sleep 99"}, "cant_tell")]
)
def test_an_unseen_effect_proves_nothing_and_is_undone(changes, answer):
    define(**changes)
    night = Night()
    with pytest.raises(NoEffect), ours(night):
        pass
    assert answers(night) == [answer, "yes"]


@pytest.mark.parametrize("changes", [{"undo": "sytemctl start cron"}, {"undo": "echo 'open"}, {"healthy": "false"}])
def test_nothing_is_broken_with_an_unusable_command(changes):
    define(**changes)
    night = Night()
    with pytest.raises(PreflightRefused) as caught, ours(night):
        pass
    assert (codes(caught), planned(night)) == ({"test-incomplete"}, [])


def test_it_needs_consent_for_its_family():
    define()
    night = Night(blocks={"consent": GRANTED})
    with pytest.raises(UnsafeTarget, match=r"consent\.faults"), ours(night):
        pass
    assert planned(night) == []


@pytest.mark.parametrize("healer", ["plan", "node"])
def test_it_is_healed_without_its_definition(healer):
    define(**FILE)
    night = Night()

    def heal_from_outside():
        del FAULTS["shell-ours"]
        (plan,) = (line.data for line in night.lines if line.kind == "fault.plan")
        assert described(*open_faults(night.lines)) == f"on {HOME}, with `{FILE['undo']}`"
        fault = from_plan(plan["type"], plan["params"])
        assert fault.healed(night.observer).verdict == "no"
        if healer == "plan":
            fault.heal(night.observer)
        else:
            night.site.clock.sleep(125)
        assert fault.healed(night.observer).verdict == "yes"
        raise EOFError  # the run's own end is not under test

    with pytest.raises(EOFError), ours(night, at_most="1 min"):
        heal_from_outside()


@pytest.mark.parametrize("family", ["process", "network", "storage"])
@pytest.mark.parametrize("resets_node", [True, False])
def test_a_reset_is_priced(family, resets_node):
    define(family=family, resets_node=resets_node)
    assert footprint_of(Declared(breaks=("ours",))).crashes_a_node is resets_node


@pytest.mark.parametrize(
    "changes",
    [{"kind": "Our fault"}, {"kind": "power-cut"}, {"family": "power"}, {"undo": ["rm"]}, {"resets_node": "no"}],
)
def test_a_wrong_definition_is_refused(changes):
    with pytest.raises(UsageError):
        define(**changes)


def test_only_the_same_definition_may_be_repeated():
    define()
    define()
    with pytest.raises(UsageError):
        define(undo="true")


def test_an_approval_covers_only_the_commands_in_its_plan():
    def row(inject="systemctl stop cron", in_a_row=None):
        fault = OwnFault(family="process", resets_node=False, inject=inject, undo="true", healthy="true")
        return replace(entry("test_ours", ["pve1"]), shell_faults={"ours": fault}, in_a_row=in_a_row)

    plan = run_plan(inventory_sha256="same", tests=(row(),))
    asked = (row(), row(inject="systemctl stop ssh"), row(in_a_row=2))
    assert [len(list(not_covered(plan, "same", [test]))) for test in asked] == [0, 1, 1]


def test_the_inventory_can_name_its_alerts():
    alerts = SimpleNamespace(expect={"shell-ours": ("CronDown",)})
    check_expected(SimpleNamespace(model=SimpleNamespace(alerts=alerts)))
    define()
    fault = FAULTS["shell-ours"](HOME, CRON["undo"], CRON["healthy"], resets_node=False)
    assert list(about(fault, SimpleNamespace(monitoring=alerts))["alert"]["alerts"]) == ["CronDown"]
