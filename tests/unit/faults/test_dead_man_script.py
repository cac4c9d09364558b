"""When a dead-man has acted is told by the clock of its node's kernel, or not at all."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

import pytest

from pytest_pveha.base.clock import SECOND, Deadline, Instant, LiveClock
from pytest_pveha.base.errors import PreflightRefused, ProtocolError, SiteError, Unreachable
from pytest_pveha.faults.fault import DeadMan, Undo
from pytest_pveha.faults.safety.dead_man import ACT, Armed, DeadMen, Fired
from pytest_pveha.faults.safety.runs_on_nodes import remembered
from pytest_pveha.handles.node import Node, Uptime, uptime_of
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.operator_questions import OperatorAnswer, Question
from pytest_pveha.terms.finding import carried_by
from tests.support.fake_site import fake_node, fake_site, methods

BOOT = "5f76b90a-0d1c-4d8c-8a55-0b6a52e9b0aa"
OTHER = "11111111-0d1c-4d8c-8a55-0b6a52e9b0aa"
START = LiveClock().now()


@dataclass
class Host:
    """A node on which the dead-man of ``power-cut-1`` acted at 100 s of its kernel's life; it is 160 s old now."""

    name: str = "n1"
    kept: str = f"{BOOT}\n100.00 800.12\n"
    boot_id: str = BOOT
    age: float = 160.0
    reached: bool = True
    tool: bool = True
    files: list[str] = field(default_factory=lambda: ["power-cut-1.json", "power-cut-1.sh", "power-cut-1.fired"])
    disarmed: list[str] = field(default_factory=list)

    def node(self) -> Node:
        units = dict(methods(self, "disarm", "arm_for_good"), arm=None, active=lambda: self.reached, listed=[])
        disk = dict(methods(self, "names", "remove", "write"), read=self.kept)
        return fake_node(self.name, disk=disk, units=units, **methods(self, "act", "uptime"))

    def names(self, folder: str) -> list[str]:
        if not self.reached:
            raise Unreachable("silent")
        return list(self.files)

    def remove(self, *paths: str) -> None:
        self.files = [name for name in self.files if not any(path.endswith(name) for path in paths)]

    def disarm(self, tag: str) -> None:
        self.disarmed.append(tag)

    def write(self) -> None:
        if not self.reached:
            raise Unreachable("silent")

    def act(self, *words: str) -> str:
        if not self.tool:
            raise SiteError(f"node {self.name}: {words[0]}: command not found")
        return ""

    def arm_for_good(self) -> None:
        """A timer that outlives a reset."""

    def uptime(self) -> tuple[Uptime, Instant, Instant]:
        if self.age < 0:
            raise ProtocolError("no uptime")
        return Uptime(self.boot_id, self.age), at(1000.0), at(1000.1)


def at(seconds: float) -> Instant:
    return replace(START, mono=round(seconds * SECOND))


def dead_men_of(*hosts: Host, lost: Iterable[str] = ()) -> DeadMen:
    site = fake_site(nodes=[host.node() for host in hosts], clock=LiveClock(), cluster=dict(shunned=frozenset(lost)))
    return DeadMen(site, "0a1b2c3d")


def two_of(*hosts: Host, lasting: bool) -> DeadMan:
    """Two of these nodes are needed, each of which must have a tool."""
    check = ((("ipmitool", "-V"),),)
    undos = tuple(Undo(host.name, (quote("true"),), outlives_reboot=lasting, checks=check) for host in hosts)
    return DeadMan(undos, 2)


def test_who_is_kept_away_is_written_to_only_if_it_takes_him() -> None:
    """A node that a fault in force has taken is waited for where the others are no majority of all."""
    away = Host("pve3")
    assert dead_men_of(Host("pve1"), Host("pve2"), away, lost=["pve3"]).plan("guest-killed-2", {}) == ["pve1", "pve2"]
    assert dead_men_of(Host("pve1"), away, lost=["pve3"]).plan("guest-killed-2", {}) == ["pve1", "pve3"]
    away.reached = False
    with pytest.raises(PreflightRefused, match="lies on 1 of 2 nodes, which is no majority"):
        dead_men_of(Host("pve1"), away, lost=["pve3"]).plan("guest-killed-2", {})


def test_the_first_that_can_are_armed() -> None:
    """Who lacks the tool is passed over, where another has it."""
    hosts = (Host("n1"), Host("n2", tool=False), Host("n3"), Host("n4"))
    armed = dead_men_of(*hosts).arm("power-cut-1", two_of(*hosts, lasting=True), 60)
    assert armed == Armed(("n1", "n3"), 60, outlives_reboot=True)


def test_a_room_of_slow_bmcs_leaves_time_to_arm() -> None:
    """The timer has its own deadline, however long the checks take."""
    clock = LiveClock()

    class Slow(Host):
        checked = until = 0

        def act(self, *words: str) -> str:
            self.checked = clock.now().mono
            return ""

        def arm_for_good(self, deadline: Deadline) -> None:
            self.until = deadline.mono

    hosts = (Slow("n1"), Slow("n2"))
    dead_men_of(*hosts).arm("room-power-cut-1", two_of(*hosts, lasting=True), 60)
    assert all(host.until >= host.checked + round(ACT * SECOND) for host in hosts)


def test_one_that_could_is_too_few_while_others_live() -> None:
    """If that one failed, too, nobody would undo what outlives a restart."""
    hosts = (Host("n1"), Host("n2", tool=False))
    with pytest.raises(PreflightRefused) as refused:
        dead_men_of(*hosts).arm("power-cut-1", two_of(*hosts, lasting=True), 60)
    assert str(refused.value) == (
        "2 nodes must be able to undo power-cut-1 if the test machine fails, and only n1 would, so nothing was broken: "
        "node n2: ipmitool: command not found"
    )


@pytest.mark.parametrize(
    ("status", "code", "advice"),
    [(127, "program-missing", "`apt-get install ipmitool` on n1, n2"), (1, "power-control-out-of-reach", "routes")],
)
def test_the_remedy_fits_the_reason_why_no_node_is_armed(status: int, code: str, advice: str) -> None:
    class Failing(Host):
        def act(self, *words: str) -> str:
            raise ProtocolError("it failed", status=status)

    hosts = (Failing("n1"), Failing("n2"))
    with pytest.raises(PreflightRefused, match="no timer on a node would undo") as refused:
        dead_men_of(*hosts).arm("power-cut-1", two_of(*hosts, lasting=True), 60)
    (finding,) = carried_by(refused.value)
    assert (finding.code, advice in finding.remedy) == (code, True)


def test_one_is_enough_for_what_lasts_where_our_own_fault_keeps_the_other_away() -> None:
    """A second fault inside of the first; what a reset ends is undone by each node for itself, and needs them all."""
    hosts = (Host("n1"), Host("n2", reached=False))
    armed = dead_men_of(*hosts, lost=["n2"]).arm("osd-stopped-1", two_of(*hosts, lasting=True), 60)
    assert armed.nodes == ("n1",)
    with pytest.raises(PreflightRefused, match=r"2 nodes must be able to undo .* only n1 would, .*: silent"):
        dead_men_of(*hosts, lost=["n2"]).arm("partition-1", two_of(*hosts, lasting=False), 60)
    silent = (Host("n1", reached=False), Host("n2", reached=False))
    with pytest.raises(
        PreflightRefused, match=r"would undo osd-stopped-1 if the test machine failed, .*: silent; silent"
    ):
        dead_men_of(*silent, lost=["n1", "n2"]).arm("osd-stopped-1", two_of(*silent, lasting=True), 60)


def test_nobody_is_armed_where_nothing_need_be_undone() -> None:
    """What undoes itself, as a reboot does, is not refused for want of a node that would undo it."""
    armed = dead_men_of(Host("n1"), Host("n2")).arm("clean-reboot-1", DeadMan.on_every(), 60)
    assert (armed.nodes, armed.outlives_reboot) == ((), False)


def test_it_is_told_with_its_error() -> None:
    """Sixty seconds before it was asked for, within what two clocks may differ in them and the question took."""
    (fired,) = dead_men_of(Host()).disarm("power-cut-1")
    assert fired.low is not None
    assert fired.high is not None
    assert 939.9 * SECOND < fired.low < 940.0 * SECOND < fired.high < 940.2 * SECOND
    assert fired.after(round(939.8 * SECOND))
    assert not fired.after(round(940.0 * SECOND))


@pytest.mark.parametrize(
    "host",
    [
        Host(boot_id=OTHER),
        Host(kept=""),
        Host(kept=f"{BOOT}\n"),
        Host(kept="1795807645\n"),
        Host(age=99.0),
        Host(age=-1),
    ],
)
def test_else_it_cannot_be_told(host: Host) -> None:
    """After a restart of the node, or where the file is none or half of one, nobody knows."""
    (fired,) = dead_men_of(host).disarm("power-cut-1")
    assert fired == Fired("n1")
    assert not fired.after(0)


def test_who_was_out_of_reach_is_chased_until_it_is_found() -> None:
    """It is remembered, asked again only when it is there, and then clean."""
    away = Host(reached=False)
    there = Host("n2", files=["power-cut-1.json"])
    kept = dead_men_of(away, there)
    assert kept.disarm("power-cut-1") == []
    assert (kept.nodes_still_armed, there.files) == ({"n1"}, [])
    tolerated: dict[str, Exception] = {}
    assert kept.retry_disarming(["n2"], tolerated.__setitem__) == {}
    assert kept.retry_disarming(["n1"], tolerated.__setitem__) == {}
    assert list(tolerated) == ["n1 may still have an undo timer of power-cut-1"]
    assert kept.nodes_still_armed == {"n1"}
    away.reached = True
    ((name, fired),) = kept.retry_disarming(["n1", "n2"], tolerated.__setitem__).items()
    assert (name, [one.node for one in fired]) == ("power-cut-1", ["n1"])
    assert (kept.nodes_still_armed, away.files, away.disarmed) == (set(), [], ["pveha-0a1b2c3d-power-cut-1"])


def test_who_did_not_answer_a_look_is_astray_too() -> None:
    """A node that nobody even asked is as one that was silent; clearing all ends the chase."""
    kept = dead_men_of(Host(), Host("n2"))
    kept.disarm("power-cut-1", ("n1",))
    assert kept.nodes_still_armed == {"n2"}
    assert [one.node for one in kept.clear()["power-cut-1"]] == ["n2"]
    assert kept.nodes_still_armed == frozenset()


@pytest.mark.parametrize(
    "text", ["", BOOT, f"{BOOT}\nnan 1.00\n", f"{BOOT}\n1e9 1.00\n", f"{BOOT}\n-1.00 1.00\n", "x\n1.00 1.00"]
)
def test_what_is_no_uptime(text: str) -> None:
    """Nothing else passes for one."""
    assert uptime_of(text) is None


# --- what people were asked -------------------------------------------------------------------------------------------


@dataclass
class Shelf:
    """A node's disk under the store; one that is full takes nothing."""

    name: str
    full: bool = False
    files: dict[str, str] = field(default_factory=dict)

    def write(self, path: str, content: str) -> None:
        if self.full:
            raise Unreachable("No space left on device")
        self.files[path] = content

    def read(self, path: str) -> str:
        return self.files[path]

    def names(self, folder: str) -> list[str]:
        depth = folder.count("/") + 1
        return sorted({path.split("/")[depth] for path in self.files if path.startswith(f"{folder}/")})


PULL = Question("0a1b2c3d", "cord-pulled-1-pull", "pull ALL power cords of n1 now", "J. Doe", 1)


def shelves(*full: str, shunned: str = "") -> tuple[Site, list[Shelf]]:
    """n1 to n3, of which these take nothing."""
    found = [Shelf(name, name in full) for name in ("n1", "n2", "n3")]
    nodes = [fake_node(one.name, disk=methods(one, "write", "read", "names")) for one in found]
    return fake_site(nodes=nodes, cluster=dict(shunned=frozenset({shunned} if shunned else ()))), found


def test_what_a_person_was_asked_is_known_elsewhere() -> None:
    """The newest copy of any node counts, as asked, answered, and seen to be done."""
    site, (one, *_) = shelves()
    dead_men = DeadMen(site, "0a1b2c3d")
    assert dead_men.asked(PULL, None)
    asked = remembered(site)["0a1b2c3d"].asked["cord-pulled-1-pull"]
    assert (asked.text, asked.who, asked.settled, asked.said) == (PULL.text, "J. Doe", False, None)
    site.clock.sleep(1)
    one.full = True  # it keeps the older copy
    assert dead_men.asked(replace(PULL, settled=True), OperatorAnswer("done", "jdoe"))
    asked = remembered(site)["0a1b2c3d"].asked["cord-pulled-1-pull"]
    assert (asked.settled, asked.said) == (True, OperatorAnswer("done", "jdoe"))
    assert remembered(site)["0a1b2c3d"].plans == {}


def test_what_no_majority_takes_down_is_not_known_elsewhere() -> None:
    """Neither with full disks, nor with one and a node that is down because of us, which is not waited for."""
    assert not DeadMen(shelves("n1", "n2")[0], "0a1b2c3d").asked(PULL, None)
    site, (one, *_) = shelves("n2", shunned="n1")
    assert not DeadMen(site, "0a1b2c3d").asked(PULL, None)
    assert one.files == {}


@pytest.mark.parametrize("text", ["", "{}", "[]", '{"settled": "yes"}', '{"word": "perhaps", "at": "now"}', "\x00"])
def test_a_question_that_cannot_be_read_was_asked_and_is_open(text: str) -> None:
    """Whoever heals must think of somebody who may be on the way."""
    site, (one, *_) = shelves()
    one.files["/var/lib/pveha/0a1b2c3d/cord-pulled-1-pull.asked"] = text
    asked = remembered(site)["0a1b2c3d"].asked["cord-pulled-1-pull"]
    assert (asked.settled, asked.said) == (False, None)
