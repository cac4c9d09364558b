"""Each fault passes the consent and the interlock, is recorded before it begins, is watched, and is undone."""

import pytest

from pytest_pveha.base.errors import DeadManFired, HarmSeen, Interrupted, PreflightRefused, UnsafeTarget
from pytest_pveha.faults import power
from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.faults.maintenance import Maintenance
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.safety.dead_man import GRACE, Fired
from pytest_pveha.faults.safety.session import FaultSession
from pytest_pveha.faults.verbs import Broken
from pytest_pveha.handles.bmc import PowerReading
from pytest_pveha.handles.node import BmcIdentity
from pytest_pveha.logbook.open_runs import open_faults
from pytest_pveha.terms.finding import carried_by
from tests.proof.safeguards.scenario_kit import scenario_of
from tests.simulated.plugin.test_production import CONSENT
from tests.simulated.staging.moves.night_kit import HOME, Night, guest
from tests.support.fake_site import NOW, fake_observer, state
from tests.unit.observe.test_bmc_identity import board

GRANTED = CONSENT | {"cluster": "orcl", "faults": ["maintenance", "test-guests"]}


def reboot(night: Night) -> Broken:
    return Faults(scenario_of(night, "clean-reboot")).clean_reboot(night.site.nodes[HOME])


def maintenance(night: Night, **limit: str) -> Broken:
    return Faults(scenario_of(night, "maintenance")).maintenance(night.site.nodes[HOME], **limit)


def codes(caught: pytest.ExceptionInfo) -> set[str]:
    return {finding.code for finding in carried_by(caught.value)}


def planned(night: Night) -> list[str]:
    """Return the faults that the run has begun."""
    return [line.data["fault"] for line in night.lines if line.kind == "fault.plan"]


@pytest.mark.parametrize("narrower", [{"faults": ["power", "test-guests"]}, {"targets": ["pve1"]}])
def test_no_fault_is_injected_without_consent(narrower: dict) -> None:
    night = Night(blocks={"consent": GRANTED | narrower})
    with pytest.raises(UnsafeTarget, match=f"consent.{next(iter(narrower))}"), reboot(night):
        pass
    assert planned(night) == []


def test_no_fault_is_injected_against_the_interlock() -> None:
    """Only the interlock knows that the node has a guest which nobody has permitted to go down."""
    night = Night(
        guest(110), blocks={"production": "all", "consent": GRANTED | {"bystanders": [], "production": "all"}}
    )
    with pytest.raises(PreflightRefused) as caught, reboot(night):
        pass
    assert (codes(caught), planned(night)) == ({"bystander-would-go-down"}, [])


def test_no_fault_is_injected_where_production_runs() -> None:
    night = Night(guest(110))
    with pytest.raises(PreflightRefused) as caught, reboot(night):
        pass
    assert (codes(caught), planned(night)) == ({"production-in-reach"}, [])


@pytest.mark.parametrize("seen", [{"mac": "02:00:00:00:00:02"}, {}], ids=["another machine", "can't tell"])
def test_no_power_is_cut_unless_the_bmc_is_the_nodes_own(seen: dict[str, str]) -> None:
    def preflight(**read_on_the_node: str) -> None:
        node = board({"mac": "02:00:00:00:00:01"}, BmcIdentity(), **read_on_the_node)
        state(node.bmc, power_state=PowerReading(on=True, asked_at=NOW, answered_at=NOW, via="ipmi"))
        PowerCut(node.name).preflight(fake_observer(nodes=[node]))

    preflight(mac="02:00:00:00:00:01")
    with pytest.raises(PreflightRefused) as caught:
        preflight(**seen)
    assert codes(caught) == {"power-control-unconfirmed"}


def test_the_journal_has_a_fault_before_it_is_injected(monkeypatch: pytest.MonkeyPatch) -> None:
    night = Night()
    left = []
    inject = Maintenance.inject

    def note_and_inject(fault, observer):
        left.extend((one.type, one.params["node"]) for one in open_faults(night.lines))
        inject(fault, observer)

    monkeypatch.setattr(Maintenance, "inject", note_and_inject)
    with maintenance(night):
        assert left == [("Maintenance", HOME)]


@pytest.mark.parametrize("error", [AssertionError, Interrupted])
def test_a_fault_is_undone_however_its_test_ends(error: type[BaseException]) -> None:
    night = Night()

    def fail_during_the_fault() -> None:
        with maintenance(night):
            assert night.site.cluster.manager().nodes[HOME] == "maintenance"
            raise error("the test ends here")

    with pytest.raises(error, match="the test ends here"):
        fail_during_the_fault()
    assert (night.site.cluster.manager().nodes[HOME], open_faults(night.lines)) == ("online", [])


def test_the_nodes_undo_a_fault_if_the_run_is_lost() -> None:
    night = Night()
    with maintenance(night, at_most="1 min"):
        assert night.site.cluster.manager().nodes[HOME] == "maintenance"
        night.gate.play(60 + GRACE + 60)  # the run neither looks nor heals meanwhile
        assert night.site.cluster.manager().nodes[HOME] == "online"


def test_no_fault_follows_one_that_a_dead_man_has_undone(monkeypatch: pytest.MonkeyPatch) -> None:
    night = Night()
    monkeypatch.setattr(FaultSession, "_finish_heals", lambda session: [Fired("pve1")])
    with pytest.raises(DeadManFired), maintenance(night):
        pass
    assert planned(night) == []


def test_a_fault_that_a_node_has_undone_too_early_proves_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    night = Night()
    with pytest.raises(DeadManFired, match="pve1"), maintenance(night):
        monkeypatch.setattr("pytest_pveha.faults.safety.session.heal", lambda *_: [Fired("pve1")])


@pytest.mark.parametrize(("open_ports", "verdict"), [([("192.0.2.1", 8006)], "no"), ([], "yes")])
def test_no_power_cut_counts_while_the_node_responds(
    monkeypatch: pytest.MonkeyPatch, open_ports: list[tuple[str, int]], verdict: str
) -> None:
    """Its BMC says off, and it has left the membership."""
    night = Night()
    night.sim.power_off(night.world.nodes[HOME])
    night.gate.park(30)
    monkeypatch.setattr(power, "why_not_off", lambda observer, names: None)
    monkeypatch.setattr(power, "moment_of_loss", lambda observer, name: (0, 1))
    monkeypatch.setattr(power, "responding", lambda clock, node: open_ports)
    assert PowerCut(HOME).took_effect(night.observer).verdict == verdict


def test_the_loss_of_another_node_ends_a_fault() -> None:
    night = Night(nodes=[{"name": f"pve{number}", "nodeid": number} for number in (1, 2, 3, 4)])

    def lose_another_node() -> None:
        with maintenance(night):
            night.sim.power_off(night.world.nodes["pve4"])
            night.gate.play(30)
            night.observer.look()

    with pytest.raises(HarmSeen) as caught:
        lose_another_node()
    assert [finding.subject for finding in carried_by(caught.value)] == ["pve4"]
    assert night.site.cluster.manager().nodes[HOME] == "online"
