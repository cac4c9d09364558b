"""The ledger's program as it is, run by the shells and tools that guests have, read by the run's own readers."""

import base64
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND, Deadline, LiveClock
from pytest_pveha.handles.guests.agent import AgentAway, ProgramResult
from pytest_pveha.handles.guests.canary import LEASE, MARK, TAG, Canary, WriterStatus, nanoseconds, parse, sweep
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.judge.measures import writes
from pytest_pveha.judge.records import FaultRecord, TestFacts
from pytest_pveha.logbook.kinds import LedgerLine
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers import canary_writes
from pytest_pveha.observe.watchers.canary_writes import CanaryWrites
from tests.contract.test_guest_programs import Agent, perl, serving
from tests.support.fake_site import fake_site
from tests.support.proof import quick_first

CLOCK = LiveClock()
RUN = "0a1b2c3d"
TEST_GUEST = ("test-guest",)
SHELLS = [shell for shell in (("dash",), ("busybox", "sh")) if shutil.which(shell[0])]


@dataclass
class Here:
    """This machine for a guest; away while it is said to be."""

    shell: tuple[str, ...]
    sid: str = "vm:101"
    node: str = "pve1"
    away: bool = False
    ran: list[tuple[str, ...]] = field(default_factory=list)
    agent: Agent | None = None

    def run(self, deadline: Deadline, *words: str, input: str = "", reads: bool = False) -> ProgramResult:
        if self.away:
            raise AgentAway("QEMU guest agent is not running", status=500)
        assert words[0] == "/bin/sh"
        assert input.startswith(MARK)
        self.ran.append(words[3:])
        asked = CLOCK.now()
        if self.agent is not None:
            given = {"path": words[0], "arg": words[1:], "input-data": base64.encodebytes(input.encode()).decode()}
            result = self.agent.result(self.agent.ask("exec", given)["return"]["pid"])
            out, err = (base64.b64decode(result.get(stream, "")).decode() for stream in ("out-data", "err-data"))
            return ProgramResult(result["exitcode"], out, err, asked, CLOCK.now())
        done = subprocess.run([*self.shell, *words[1:]], input=input, capture_output=True, text=True, timeout=20)
        return ProgramResult(done.returncode, done.stdout, done.stderr, asked, CLOCK.now())


def ample() -> Deadline:
    return CLOCK.deadline(20)


def until(seen: Callable[[], bool]) -> None:
    """That is so, within some seconds."""
    deadline = ample()
    while not seen():
        assert not deadline.expired()
        CLOCK.sleep(0.05)


@pytest.fixture(params=quick_first(2, [TEST_GUEST, *SHELLS]), ids=lambda shell: shell[0])
def here(request: pytest.FixtureRequest) -> Iterator[Here]:
    """A guest with that shell, or with the agent of our test guests."""
    if request.param != TEST_GUEST:
        yield Here(request.param)
        return
    if not shutil.which("perl") or perl("-MJSON::PP", "-e1").returncode:
        pytest.skip("needs the package perl")
    with serving() as agent:
        yield Here(request.param, agent=agent)


@pytest.fixture
def folder(tmp_path: Path, here: Here) -> Iterator[Path]:
    """Where it writes; nothing runs there afterwards."""
    yield tmp_path
    sweep(here, str(tmp_path), ample())


def written(canary: Canary, count: int) -> tuple[WriterStatus, list[Any]]:
    """So many whole lines, at least."""
    found: list[Any] = []

    def enough() -> bool:
        found[:] = canary.tail(ample(), 0)
        return len(parse(found[1])) >= count

    until(enough)
    return found[0], parse(found[1])


@pytest.mark.slow
def test_what_is_written_is_numbered_synced_and_chained(here: Here, folder: Path) -> None:
    """Each line follows from the one before, tells when that had been synced, and stands in its guest's uptime."""
    canary = Canary(here, str(folder), RUN)
    before = nanoseconds(Path("/proc/uptime").read_text().split()[0])
    begun = canary.start(ample())
    told, lines = written(canary, 4)
    assert [line.number for line in lines] == list(range(1, len(lines) + 1))
    assert all(line.linked for line in lines)
    assert {line.incarnation for line in lines} == {begun.incarnation} == {told.incarnation}
    assert [line.before is None for line in lines] == [True, *[False] * (len(lines) - 1)]
    for line, after in pairwise(lines):
        assert line.begun <= after.before <= after.begun
    assert before <= begun.uptime <= told.uptime  # the writer may begin before its start reports
    assert before <= lines[0].begun <= told.uptime
    assert told.word == "writing"


@pytest.mark.slow
def test_a_second_start_does_not_write_twice(here: Here, folder: Path) -> None:
    """Whoever starts it again renews its lease, and nothing else."""
    canary = Canary(here, str(folder), RUN)
    canary.start(ample())
    written(canary, 2)
    writer = (folder / f"{TAG}{RUN}/writer").read_text()
    canary.start(ample())
    assert (folder / f"{TAG}{RUN}/writer").read_text() == writer
    assert all(line.linked for line in written(canary, 5)[1])


@pytest.mark.slow
def test_what_a_crash_tore_is_passed_over(here: Here, folder: Path) -> None:
    """After a crash the chain goes on from the last whole line, whatever stands behind it."""
    canary = Canary(here, str(folder), RUN)
    canary.start(ample())
    _, before = written(canary, 3)
    place = folder / f"{TAG}{RUN}"
    pid = int((place / "writer").read_text().split()[0])
    os.kill(pid, 9)
    until(lambda: not Path(f"/proc/{pid}").exists() or canary.tail(ample(), 0)[0].word == "idle")
    with (place / "ledger").open("ab") as file:
        file.write(b"99 torn" + bytes(300) + b"\xff\xfe")
    canary.start(ample())
    _, lines = written(canary, len(before) + 3)
    assert [line.number for line in lines] == list(range(1, len(lines) + 1))
    assert all(line.linked for line in lines)


def test_the_lease_is_a_dead_man(here: Here, folder: Path) -> None:
    """When nobody reads any more the writer ends by itself, and nothing of it is left."""
    canary = Canary(here, str(folder), RUN)
    canary.start(ample())
    written(canary, 1)
    place = folder / f"{TAG}{RUN}"
    pid = int((place / "writer").read_text().split()[0])
    (place / "lease").write_text("1\n")
    until(lambda: not place.exists())
    until(lambda: _ended(pid))


def test_a_reading_renews_the_lease(here: Here, folder: Path) -> None:
    canary = Canary(here, str(folder), RUN)
    lease = folder / f"{TAG}{RUN}/lease"
    now = canary.start(ample()).uptime // SECOND
    (folder / "short").write_text(f"{now + 60}\n")
    (folder / "short").replace(lease)
    canary.tail(ample(), 0)
    until(lambda: int(lease.read_text()) >= now + LEASE)


@pytest.mark.slow
@pytest.mark.parametrize("here", [TEST_GUEST], indirect=True)
def test_a_test_guest_starts_no_program_to_write_or_to_read(here: Here, folder: Path) -> None:
    canary = Canary(here, str(folder), RUN)
    canary.start(ample())
    written(canary, 3)
    pid = (folder / f"{TAG}{RUN}/writer").read_text().split()[0]
    page_faults_of_children = Path(f"/proc/{pid}/stat").read_text().split()[10]
    assert page_faults_of_children == "0"
    call = ("/bin/sh", "-s", "--", "tail", str(folder), f"{TAG}{RUN}", "0", "999", "900")
    assert " writing\n" in here.run(ample(), *call, input=f"{MARK}\nexit 9\n").out


def test_an_earlier_runs_remains_are_cleared_away(here: Here, folder: Path) -> None:
    """What a run that was killed left in a guest that was reset since goes when the next one starts."""
    remains = folder / f"{TAG}deadbeef"
    remains.mkdir()
    (remains / "writer").write_text("1 00000000-0000-0000-0000-000000000000:1\n")
    (folder / "others").mkdir()
    Canary(here, str(folder), RUN).start(ample())
    assert sorted(path.name for path in folder.iterdir()) == ["others", f"{TAG}{RUN}"]


def test_nothing_is_left(here: Here, folder: Path) -> None:
    """At the end neither a process nor a file is there, of this run or of any."""
    canary = Canary(here, str(folder), RUN)
    canary.start(ample())
    written(canary, 1)
    pid = int((folder / f"{TAG}{RUN}/writer").read_text().split()[0])
    canary.stop(ample())
    assert list(folder.iterdir()) == []
    until(lambda: _ended(pid))


def test_healing_clears_away_every_runs(here: Here, folder: Path) -> None:
    """Whoever heals ends the writer of a run that was killed, and removes its folder and older ones: ours alone."""
    Canary(here, str(folder), RUN).start(ample())
    pid = int((folder / f"{TAG}{RUN}/writer").read_text().split()[0])
    (folder / f"{TAG}deadbeef").mkdir()
    (folder / "pveha-notes").mkdir()
    sweep(here, str(folder), ample())
    assert [path.name for path in folder.iterdir()] == ["pveha-notes"]
    until(lambda: _ended(pid))


def _ended(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except OSError:
        return True


class Bench:
    """A reader of that guest, with its lines."""

    def __init__(self, here: Here, folder: Path) -> None:
        self.lines: list[dict[str, Any]] = []
        site = fake_site(clock=CLOCK, inside=lambda sid, node: here, nodes=["pve1"])
        observer = Observer(site, lambda kind, data: self.lines.append(data))
        self.ledger = CanaryWrites(observer, RUN)
        self.place = folder / f"{TAG}{RUN}"
        self.ledger.closely()
        self.ledger.start([Guest("vm:101", "gold", None, (), canary=True, canary_folder=str(folder))])

    def acknowledged(self) -> int:
        return sum(line.get("acknowledged", 0) for line in self.lines)

    def facts(self) -> TestFacts:
        """What the judge sees, with a fault that came when all but the last look was over."""
        facts = TestFacts("t")
        looks = [line for line in self.lines if line["event"] in ("check", "silent")]
        before = max(each["answered"] for each in self.lines if each["answered"] < looks[-1]["asked"]) + 1
        fault = FaultRecord("f-1", "F", {}, "t", before=before, after=before)
        fault.effect, fault.effect_high = "yes", before + SECOND // 10
        facts.faults.append(fault)
        facts.ledger = [LedgerLine.from_json(line) for line in self.lines]
        return facts


@pytest.mark.slow
def test_a_fault_waits_for_the_first_close_reading(here: Here, folder: Path) -> None:
    """On a real cluster a reading took 3 s, and the fault came before one that was fresh enough."""
    bench = Bench(here, folder)
    try:
        assert (bench.acknowledged(), bench.ledger.catch_up()) == (0, True)
        assert bench.acknowledged()
        assert not bench.ledger.catch_up()
    finally:
        bench.ledger.stop()


@pytest.mark.slow
def test_the_readers_lines_are_what_the_judge_measures(here: Here, folder: Path) -> None:
    """Nothing lost, no stall, one life: read back from a real writer, judged from the lines alone."""
    bench = Bench(here, folder)
    try:
        until(lambda: bench.acknowledged() >= 15)
        LiveClock().sleep(0.5)  # the last look must find new writes
    finally:
        bench.ledger.stop()
    assert bench.ledger.clear() == {}
    facts = bench.facts()
    assert writes.judge_lost_writes(facts, "vm:101", {}).high == 0
    stall = writes.judge_write_stall(facts, "vm:101", {})
    assert stall.high is not None
    assert 0.1 < stall.high < 2
    assert writes.judge_double_runs(facts, "vm:101", {}).high == 0
    assert list(folder.iterdir()) == []


@pytest.mark.slow
def test_a_write_that_vanished_is_counted(here: Here, folder: Path) -> None:
    """What had been read back as durable and is not in the file any more is lost, each write of it."""
    bench = Bench(here, folder)
    try:
        until(lambda: bench.acknowledged() >= 8)
        text = (bench.place / "ledger").read_text().splitlines(keepends=True)
        (bench.place / "ledger").write_text("".join(text[:4]))
        CLOCK.sleep(1)
    finally:
        bench.ledger.stop()
        bench.ledger.clear()
    found = writes.judge_lost_writes(bench.facts(), "vm:101", {})
    assert found.low >= 4
    assert found.low == found.high


@pytest.mark.slow
def test_a_write_that_was_forged_is_counted(here: Here, folder: Path) -> None:
    """A line that was changed and chained anew is none of those that were read before."""
    bench = Bench(here, folder)
    try:
        until(lambda: bench.acknowledged() >= 8)
        path = bench.place / "ledger"
        path.write_text(path.read_text().replace("\n3 ", "\n30 ", 1))
    finally:
        bench.ledger.stop()
        bench.ledger.clear()
    found = writes.judge_lost_writes(bench.facts(), "vm:101", {})
    assert found.low >= 1


@pytest.mark.slow
def test_a_guest_that_does_not_answer_is_no_zero(here: Here, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Who cannot be asked after the fault has not lost nothing: it cannot be told, and the reason is said."""
    monkeypatch.setattr(canary_writes, "LAST", 0)
    bench = Bench(here, folder)
    try:
        until(lambda: bench.acknowledged() >= 4)
        here.away = True
        bench.ledger.stop()
    finally:
        here.away = False
        bench.ledger.clear()
    facts = bench.facts()
    with pytest.raises(writes.Inconclusive, match="QEMU guest agent is not running"):
        writes.judge_lost_writes(facts, "vm:101", {})


def test_times_of_the_guest_are_exact() -> None:
    """A time with two decimals is read to the nanosecond."""
    assert nanoseconds("25109.76") == 25_109_760_000_000
    assert nanoseconds("0.5") == 500_000_000
