"""Faults that cost a node its life: refused where nothing would reset it, and undone without a reset too many."""

import subprocess
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, ClassVar

import pytest

from pytest_pveha.base.clock import SECOND, Decided
from pytest_pveha.base.errors import PreflightRefused, ProtocolError, RuledOut, Unreachable
from pytest_pveha.faults import resets as crash_resets
from pytest_pveha.faults.crash import DaemonKilled, DaemonsFrozen, KernelCrash
from pytest_pveha.faults.fault import Fault
from pytest_pveha.faults.network import Partition
from pytest_pveha.handles.cluster.cluster import Lrm, Manager, Membership
from pytest_pveha.handles.node import BmcIdentity, Node, uptime_of
from pytest_pveha.handles.wire.bmc import NodeCommands, PowerReading, SelEntry
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.boots import SLOWEST, BootTime
from tests.support.closed_ports import closed_port
from tests.support.fake_site import (
    EPOCH,
    NOW,
    ManualClock,
    fake_node,
    fake_observer,
    manager,
    membership,
    methods,
    printed,
    state,
)

CLOSED_PORT = closed_port()

IDENTITY = "journalctl -b -o cat --no-pager -u watchdog-mux"


@dataclass
class Bmc:
    """A BMC that writes down what it is told."""

    on: bool = True
    mac: str = "02:00:00:00:00:01"
    told: list[str] = field(default_factory=list)
    log: list[SelEntry] = field(default_factory=list)
    reset: ClassVar[tuple[tuple[str, ...], ...]] = ()

    def handle(self) -> dict[str, Any]:
        def reading() -> PowerReading:
            return PowerReading(self.on, NOW, NOW, "ipmi")

        return dict(
            power_state=reading,
            fresh_power_state=reading,
            set_power=lambda command: self.told.append(command),
            sel=lambda: tuple(self.log),
            identity={"mac": self.mac},
            from_a_node=NodeCommands((), self.reset, (), (), (), ""),
        )


@dataclass(eq=False)
class Victim:
    """A node whose shell says what a test wants."""

    site: Field
    name: str = "n1"
    bmc: Bmc | None = field(default_factory=Bmc)
    pdu: Any = None
    clients: bool = True
    active_units: frozenset[str] = frozenset({"watchdog-mux", "pve-ha-lrm"})
    halted: frozenset[int] = frozenset()
    says: Mapping[str, str] = field(
        default_factory=lambda: {
            IDENTITY: "Watchdog driver 'Software Watchdog', version 0\n",
            "cat /proc/sys/kernel/panic": "0\n",
            "test -w /proc/sysrq-trigger": "",
        }
    )
    acted: list[str] = field(default_factory=list)

    def node(self) -> Node:
        return fake_node(
            self.name,
            room="a",
            bmc=self.bmc and self.bmc.handle(),
            pdu=self.pdu,
            bmc_identity=BmcIdentity(mac="02:00:00:00:00:01"),
            addresses=(("127.0.0.1", CLOSED_PORT),),
            units=dict(active=lambda unit: unit in self.active_units),
            watchdog_has_clients=lambda: self.clients,
            pids=frozenset({640, 990}),
            boot_id="a",
            run_each=lambda lines: [self.result(*line.split()[2:]) for line in lines],
            **methods(self, "command", "act"),
        )

    def result(self, *words: str) -> CommandResult:
        line = " ".join(words)
        return printed(self.says[line]) if line in self.says else printed(status=1)

    def command(self, *words: str) -> str:
        line = " ".join(words)
        if line == "ps -e -o pid=,stat=":
            return "".join(f"{pid} {'T' if pid in self.halted else 'Ss'}\n" for pid in (640, 990))
        if line not in self.says:
            raise ProtocolError(f"`{line}` ended with status 1")
        return self.says[line]

    def act(self, *words: str) -> str:
        if not self.site.answers:
            raise Unreachable("nobody answered")
        self.acted.append(" ".join(words))
        return ""


@dataclass
class Field:
    """A site with one node, alive or silent, and a clock that moves by sleeping."""

    clock: ManualClock = field(default_factory=lambda: ManualClock(1000, utc=EPOCH + 1000))
    answers: bool = True
    heard: bool = False
    """Whether the other nodes hear it, although it doesn't answer us."""
    lrm: str = "active"
    proxmox: bool = True
    stamp: int = EPOCH
    shunned: frozenset[str] = frozenset()

    def __post_init__(self) -> None:
        self.victim = Victim(self)
        self.others: list[Victim] = []

    def connected(self, pending: Mapping[int, int]) -> dict[int, Decided]:
        return dict.fromkeys(pending, Decided(self.clock.now().mono, connected=True)) if self.answers else {}

    def membership(self) -> Membership:
        return membership("n1", "n2") if self.answers or self.heard else membership("n2", offline=["n1"])

    def manager(self) -> Manager:
        return manager(
            on=["n1"], master="n2", timestamp=self.stamp + 1, lrms={"n1": Lrm(self.lrm, "active", self.stamp)}
        )


def observer(site: Field) -> Observer:
    return fake_observer(
        clock=state(site.clock, connected=site.connected),
        nodes=[one.node() for one in (site.victim, *site.others)],
        guests=(),
        cluster={**methods(site, "manager", "membership", "proxmox", "shunned"), "shun": lambda: None},
    )


CRASH = KernelCrash("pveha-0a1b2c3d-crash-1", "n1", returns=True)
KILLED = DaemonKilled("pveha-0a1b2c3d-crash-1", "n1", "watchdog-mux", 640, "a")
FROZEN = DaemonsFrozen("pveha-0a1b2c3d-crash-1", "n1", ("pve-ha-lrm",), (990,))


@pytest.mark.parametrize("fault", [CRASH, KILLED, FROZEN], ids=lambda fault: fault.kind)
def test_a_guarded_node_may_be_broken(fault: Fault) -> None:
    """With an active LRM, an open watchdog and its own BMC nothing refuses, and what it has is on record."""
    seen = observer(Field())
    fault.preflight(seen)
    assert seen.last("watchdog/n1") == "Software Watchdog"
    assert seen.last("kernel.panic/n1") == "0"


@pytest.mark.parametrize("fault", [CRASH, KILLED, FROZEN], ids=lambda fault: fault.kind)
@pytest.mark.parametrize(
    ("change", "why"),
    [
        ({"lrm": "wait_for_agent_lock"}, "the LRM of n1 is wait_for_agent_lock, so its watchdog guards nothing"),
        ({"clients": False}, "no daemon holds the watchdog of n1 open"),
        ({"bmc": Bmc(on=False)}, "its BMC says that it is off"),
        ({"bmc": Bmc(mac="02:00:00:00:00:02")}, "not n1's own"),
        ({"says": {}}, "can't tell which watchdog it has"),
    ],
)
def test_an_unguarded_node_is_not_broken(fault: Fault, change: dict[str, Any], why: str) -> None:
    """Where nothing would reset it, or nobody could, it is left alone."""
    site = Field()
    for name, value in change.items():
        setattr(site if hasattr(site, name) else site.victim, name, value)
    with pytest.raises(PreflightRefused, match=why):
        fault.preflight(observer(site))
    assert site.victim.acted == []


@dataclass
class Pdu:
    """Outlets that write down what they are told."""

    says: str = "on"
    fails: str = ""
    told: list[str] = field(default_factory=list)

    def state(self) -> str:
        return self.says

    def switch(self, to: str) -> None:
        self.told.append(to)
        if to == self.fails:
            raise Unreachable("the PDU did not answer")


def without_bmc(pdu: Pdu | None = None) -> Field:
    site = Field()
    site.victim.bmc = None
    site.victim.pdu = pdu
    return site


def test_a_node_without_power_control_is_crashed_only_if_it_returns() -> None:
    for fault in (CRASH, KILLED, FROZEN):
        fault.preflight(observer(without_bmc()))
    stays_dark = KernelCrash(CRASH.tag, "n1", returns=False)
    stays_dark.preflight(observer(without_bmc(Pdu())))
    with pytest.raises(PreflightRefused):
        stays_dark.preflight(observer(without_bmc()))


def test_a_node_that_nothing_could_reset_is_not_broken() -> None:
    site = without_bmc()
    site.victim.says = {key: text for key, text in site.victim.says.items() if "sysrq" not in key}
    for fault in (CRASH, KILLED, FROZEN):
        with pytest.raises(RuledOut):
            fault.preflight(observer(site))


def test_outlets_that_are_off_belong_to_another_machine() -> None:
    with pytest.raises(PreflightRefused):
        CRASH.preflight(observer(without_bmc(Pdu(says="off"))))


@pytest.mark.parametrize("fails", ["", "off"])
def test_a_pdu_that_resets_a_dark_node_always_switches_on_again(fails: str) -> None:
    site = without_bmc(Pdu(fails=fails))
    site.answers = False
    with suppress(Unreachable):
        KernelCrash(CRASH.tag, "n1", returns=False).heal(observer(site))
    assert site.victim.pdu.told == ["off", "on"]


def test_a_node_without_a_bmc_that_answers_resets_itself() -> None:
    """Its outlets stay on: nothing proves that they are its own."""
    site = without_bmc(Pdu())
    site.victim.active_units = frozenset()
    KILLED.heal(observer(site))
    assert (site.victim.acted, site.victim.pdu.told) == (["sh -c echo b > /proc/sysrq-trigger"], [])


def test_what_does_not_run_is_not_broken() -> None:
    """A kernel that takes no commands, a daemon that is not there."""
    site = Field()
    site.victim.says = {key: text for key, text in site.victim.says.items() if "sysrq" not in key}
    with pytest.raises(PreflightRefused, match="takes no sysrq commands"):
        CRASH.preflight(observer(site))
    with pytest.raises(PreflightRefused, match="does not run; nothing to kill"):
        DaemonKilled("pveha-0a1b2c3d-crash-1", "n1", "watchdog-mux", 7, "a").preflight(observer(site))
    with pytest.raises(PreflightRefused, match="nothing was stopped"):
        DaemonsFrozen("pveha-0a1b2c3d-crash-1", "n1", ("pve-ha-lrm", "corosync"), (990, 7)).preflight(observer(site))


def test_a_bmc_without_a_reset_brings_nobody_back() -> None:
    """A dead-man that could do nothing is none, so nothing is broken."""
    site = Field()
    assert site.victim.bmc is not None
    with pytest.raises(PreflightRefused, match="the BMC of n1 knows no reset, so no other node could reset it"):
        CRASH.dead_man(observer(site), "/var/lib/pveha/0a1b2c3d/kernel-crash-1")


@pytest.mark.parametrize(("online", "times"), [(0, 1), (1, 0)])
@pytest.mark.parametrize("earlier", [False, True])
def test_a_dead_man_resets_who_is_no_member(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, online: int, times: int, earlier: bool
) -> None:
    """A real shell resets the node and leaves word of it; if there was word already, after the time to boot."""
    members = tmp_path / "members"
    word = tmp_path / "crash-1.reset"
    done = tmp_path / "done"
    members.write_text(f'"cluster": {{ "quorate": 1 }},\n"n1": {{ "id": 1, "online": {online}, "ip": "10.0.0.1"}}\n')
    monkeypatch.setattr(crash_resets, "MEMBERS", str(members))
    monkeypatch.setattr("pytest_pveha.faults.power_commands.MEMBERS", str(members))
    monkeypatch.setattr(BootTime, "allowance", 0)
    site = Field()
    site.others = [Victim(site, name="n2")]
    monkeypatch.setattr(Bmc, "reset", (("false",), ("sh", "-c", f"echo reset >> {done}")))
    if earlier:
        word.write_text("")
    (undo,) = CRASH.dead_man(observer(site), str(tmp_path / "crash-1")).undos
    subprocess.run(["/bin/sh"], input="\n".join(undo.script), text=True, check=False)
    assert (done.read_text() if done.exists() else "") == "reset\n" * times
    assert (word.exists() and uptime_of(word.read_text()) is not None) == bool(times)


def resets(fault: Fault, site: Field, seen: Observer, seconds: float) -> list[float]:
    """When the node was reset, in seconds, if the heal is tried every minute for so long."""
    assert site.victim.bmc is not None
    begin = site.clock.now().mono
    at = []
    while site.clock.now().mono < begin + seconds * SECOND:
        before = len(site.victim.bmc.told)
        start = site.clock.now().mono
        fault.heal(seen)
        at += [(site.clock.now().mono - begin) / SECOND] * (len(site.victim.bmc.told) - before)
        site.clock.seconds = start / SECOND + 60
    assert set(site.victim.bmc.told) <= {"reset"}
    return at


@pytest.mark.parametrize("fault", [CRASH, KILLED, FROZEN], ids=lambda fault: fault.kind)
@pytest.mark.parametrize(("boot", "allowed"), [({"n1": 60.0}, 600), ({"n1": 420.0}, 960), ({}, 1200)])
def test_a_silent_node_has_time_to_boot(fault: Fault, boot: dict[str, float], allowed: float) -> None:
    """It is reset when its own boot time no longer explains the silence, and not again while it may be booting."""
    site = Field(answers=False)
    seen = observer(site)
    seen.boot_seconds.update(boot)
    first, second = resets(fault, site, seen, 2 * allowed + 200)
    assert allowed <= first < allowed + 70
    assert allowed <= second - first < allowed + 70


def test_a_restart_in_the_log_of_the_bmc_begins_a_new_boot() -> None:
    site = Field(answers=False)
    seen = observer(site)
    assert resets(CRASH, site, seen, 900) == []
    assert site.victim.bmc is not None
    site.victim.bmc.log.append(SelEntry("7", None, "watchdog reset", "Watchdog 2", "Hard reset"))
    (first,) = resets(CRASH, site, seen, SLOWEST + 100)
    assert first >= SLOWEST


@pytest.mark.parametrize("fault", [CRASH, replace(CRASH, returns=False), KILLED, FROZEN])
def test_a_member_that_we_cannot_reach_is_not_reset(fault: Fault) -> None:
    site = Field(answers=False, heard=True)
    assert resets(fault, site, observer(site), 2 * SLOWEST) == []


@pytest.mark.parametrize("fault", [CRASH, replace(CRASH, returns=False), KILLED, FROZEN])
@pytest.mark.parametrize("responding", [(), ("n2",)])
def test_without_the_api_a_node_is_reset_only_if_another_responds(
    monkeypatch: pytest.MonkeyPatch, fault: Fault, responding: tuple[str, ...]
) -> None:
    """If none does, we are cut off, and the node may be back with its guests."""

    def unreachable(site: Field) -> Membership:
        raise Unreachable("no API endpoint answered")

    monkeypatch.setattr(Field, "membership", unreachable)
    monkeypatch.setattr(crash_resets, "answers", lambda observer, node: node.name in responding)
    monkeypatch.setattr(crash_resets, "_last_reset", lambda *_: None)
    site = Field(answers=False)
    site.others = [Victim(site, "n2")]
    assert bool(resets(fault, site, observer(site), 2 * SLOWEST)) == bool(responding)


def test_a_node_that_is_off_is_switched_on_at_once() -> None:
    site = Field(answers=False)
    site.victim.bmc = Bmc(on=False)
    CRASH.heal(observer(site))
    assert site.victim.bmc.told == ["on"]


def test_what_cannot_come_back_is_reset_at_once() -> None:
    """A crashed kernel that nothing restarts: at once, and once."""
    site = Field(answers=False)
    first, *more = resets(
        KernelCrash("pveha-0a1b2c3d-crash-1", "n1", returns=False), site, observer(site), SLOWEST - 60
    )
    assert first < 10
    assert more == []


def test_a_living_node_is_not_reset() -> None:
    """Healing what never was broken changes nothing."""
    for fault in (CRASH, KernelCrash("pveha-0a1b2c3d-crash-1", "n1", returns=False), KILLED, FROZEN):
        site = Field()
        seen = observer(site)
        assert resets(fault, site, seen, 600) == []
        assert site.victim.acted == []
        assert fault.healed(seen).verdict == "yes"


def test_a_node_without_its_daemon_is_reset() -> None:
    """It lives on though what feeds its watchdog is gone: only a reset gives it back, and it is sent once."""
    site = Field()
    site.victim.active_units = frozenset()
    seen = observer(site)
    assert KILLED.healed(seen).verdict == "no"
    assert len(resets(KILLED, site, seen, SLOWEST - 60)) == 1


def test_a_booting_node_is_not_reset() -> None:
    """In the next boot a daemon that does not run yet is on its way."""
    site = Field()
    site.victim.active_units = frozenset()
    earlier = replace(KILLED, boot_id="another")
    assert resets(earlier, site, observer(site), 600) == []
    assert earlier.healed(observer(site)).verdict == "no"


def test_frozen_daemons_go_on_and_are_watched() -> None:
    """They are thawed; healed is said only when no watchdog can bite any more."""
    site = Field()
    site.victim.halted = frozenset({990})
    seen = observer(site)
    assert FROZEN.healed(seen).verdict == "no"
    FROZEN.heal(seen)
    assert site.victim.acted == ["systemctl kill -s CONT pve-ha-lrm"]
    site.victim.halted = frozenset()
    assert FROZEN.healed(seen).verdict == "no"
    site.clock.sleep(20)
    assert FROZEN.healed(seen).verdict == "yes"


def test_a_node_that_its_multiplexer_gave_up_is_reset() -> None:
    """Frozen for too long under a watchdog that does not bite, it goes on with nothing that would ever reset it.

    Seen on PVE 9.2: watchdog-mux ended, and the LRM went on, called itself active and wrote `watchdog update failed`.
    """
    site = Field()
    site.victim.active_units = frozenset({"pve-ha-lrm"})
    seen = observer(site)
    FROZEN.heal(seen)
    assert FROZEN.healed(seen).verdict == "no"
    assert "without a watchdog" in FROZEN.healed(seen).saw
    assert site.victim.bmc is not None
    assert site.victim.bmc.told == []  # its watchdog may still do it
    site.clock.sleep(20)
    FROZEN.heal(seen)
    FROZEN.heal(seen)
    assert site.victim.bmc.told == ["reset"]
    site.victim.active_units = frozenset({"watchdog-mux", "pve-ha-lrm"})
    assert "does not guard its guests again" in FROZEN.healed(seen).saw  # HA has its old word only
    site.stamp = site.clock.now().utc // SECOND + 1
    assert FROZEN.healed(seen).verdict == "yes"


@pytest.mark.parametrize("fault", [FROZEN, Partition(FROZEN.tag, ("n1",), (), (("n1", ()),))], ids=["hang", "cut"])
def test_a_lost_call_does_not_heal_a_node_without_a_watchdog(monkeypatch: pytest.MonkeyPatch, fault: Fault) -> None:
    def lost(*_: object) -> bool:
        raise Unreachable("no answer")

    monkeypatch.setattr("pytest_pveha.faults.network.remove_rules", lambda *_: None)
    monkeypatch.setattr("pytest_pveha.faults.network.packet_filter.exist", lambda *_: False)
    site = Field()
    site.victim.active_units = frozenset({"pve-ha-lrm"})
    seen = observer(site)
    fault.heal(seen)
    site.clock.sleep(20)
    monkeypatch.setattr(Victim, "clients", property(lost))
    fault.heal(seen)
    assert ask(fault.healed, seen).verdict == "cant_tell"
    assert site.victim.bmc.told == []


def test_a_watchdog_gets_its_time_in_each_fault_of_a_run() -> None:
    site = Field()
    site.victim.active_units = frozenset({"pve-ha-lrm"})
    seen = observer(site)
    FROZEN.heal(seen)
    site.clock.sleep(900)
    replace(FROZEN, tag="pveha-0a1b2c3d-crash-2").heal(seen)
    assert (site.victim.bmc.told, seen.last("watchdog_failed/n1")) == ([], None)


def test_after_a_long_cut_of_two_others_a_node_whose_watchdog_failed_is_reset(monkeypatch: pytest.MonkeyPatch) -> None:
    """Such a cut can take the quorum from all nodes. The judge learns of the reset."""
    monkeypatch.setattr("pytest_pveha.faults.network.remove_rules", lambda *_: None)
    reset = []
    monkeypatch.setattr("pytest_pveha.faults.crash.reset_node", lambda observer, name, *_: reset.append(name))
    site = Field()
    site.others = [Victim(site, "n2"), Victim(site, "n3")]
    site.victim.active_units = frozenset({"pve-ha-lrm"})
    cut = Partition(FROZEN.tag, ("n2",), ("n3",), (("n1", ()), ("n2", ()), ("n3", ())), pair=True)
    seen = observer(site)
    cut.heal(seen)
    assert seen.last("watchdog_failed/n1") is None  # its watchdog may still do it
    site.clock.sleep(20)
    cut.heal(seen)
    assert reset == ["n1"]
    assert seen.last("watchdog_failed/n1") is not None


@pytest.mark.parametrize("change", [{"clients": False}, {"active_units": frozenset({"watchdog-mux"})}])
def test_who_has_not_been_given_up_is_not_reset(change: dict[str, Any]) -> None:
    """A multiplexer that somebody ended while nobody used it leaves no mark; one that runs has given nobody up."""
    site = Field()
    for name, value in {"active_units": frozenset(), **change}.items():
        setattr(site.victim, name, value)
    assert resets(FROZEN, site, observer(site), 600) == []


def test_without_proxmox_there_is_no_multiplexer() -> None:
    """A site of corosync alone has no watchdog-mux that could have given a node up."""
    site = Field(proxmox=False)
    site.victim.active_units = frozenset()
    assert resets(FROZEN, site, observer(site), 600) == []


def test_a_crash_is_not_answered() -> None:
    """The lost link is what is expected; a refusal is not."""
    site = Field()
    CRASH.inject(observer(site))
    assert site.victim.acted == ["sh -c echo c > /proc/sysrq-trigger"]
    site.answers = False
    CRASH.inject(observer(site))
