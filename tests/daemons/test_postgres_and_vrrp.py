"""Real applications: what the probes and the judge report contains what an independent client saw."""

import socket
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

import pytest
from lab import AMPLE, Lab, Machine, needs

from pytest_pveha.base.clock import SECOND, LiveClock
from pytest_pveha.cli.describe.applications import proposal
from pytest_pveha.handles.connect import probed
from pytest_pveha.handles.guests.guest import ClusteredService, Guest
from pytest_pveha.inventory.workload import Probe
from pytest_pveha.judge.claims import ClaimVerdict
from pytest_pveha.judge.intervals import Span
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.measured import Measured
from pytest_pveha.judge.measures.downtimes import judge_downtime
from pytest_pveha.judge.measures.durations import judge_recovery_time
from pytest_pveha.judge.measures.services import judge_service_downtime
from pytest_pveha.judge.outages import observed
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules import RULES
from pytest_pveha.logbook.kinds import SceneLine, SceneService
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.watch import Watch
from tests.support.fake_site import fake_observer
from tests.support.journal_builder import TEST, Entry, chained, fault

pytestmark = pytest.mark.daemons

CLOCK = LiveClock()
POSTGRES = "/usr/lib/postgresql/*/bin/postgres"
DATABASE = "10.77.0.231"
VIRTUAL = "10.77.0.230"
KEEPALIVED = f"""
vrrp_instance web {{
  interface eth0
  virtual_router_id 38
  priority %d
  advert_int 1
  virtual_ipaddress {{
    {VIRTUAL}/24
  }}
}}
"""


@dataclass(frozen=True)
class Question:
    asked: int
    ended: int
    worked: bool


class Customer:
    """Uses an application thirty times a second, with nothing of ours but the clock."""

    def __init__(self, place: tuple[str, int], request: bytes, wanted: bytes) -> None:
        self._place = place
        self._request = request
        self._wanted = wanted
        self.questions: list[Question] = []
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._keep_asking)

    def __enter__(self) -> Customer:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()

    def _keep_asking(self) -> None:
        while not self._over.wait(0.03):
            asked = CLOCK.now().mono
            reply = b""
            with suppress(OSError), socket.create_connection(self._place, timeout=0.1) as sock:
                sock.settimeout(1)
                sock.sendall(self._request)
                while self._wanted not in reply and (block := sock.recv(4096)):
                    reply += block
            self.questions.append(Question(asked, CLOCK.now().mono, self._wanted in reply))

    def wait_until_served(self) -> None:
        """Return once a question from now on has worked."""
        since = CLOCK.now().mono
        deadline = CLOCK.deadline(AMPLE)
        while not any(one.worked and one.asked > since for one in self.questions[-5:]):
            assert not deadline.expired(), "the application doesn't work"
            CLOCK.sleep(0.05)

    def outage(self, after: int) -> tuple[Span, Span]:
        """Return between which moments the outage began that lasted at that moment, and between which it ended."""
        back = next(at for at, one in enumerate(self.questions) if one.worked and one.asked > after)
        last = max(at for at, one in enumerate(self.questions[:back]) if one.worked)
        good, first_bad, last_bad, again = (self.questions[at] for at in (last, last + 1, back - 1, back))
        return (good.asked, first_bad.ended), (last_bad.asked, again.ended)


def assert_contains(name: str, measured: Measured, begin: Span, end: Span) -> None:
    """The truth lies in the customer's narrow interval, so ours must reach into that."""
    least = (end[0] - begin[1]) / SECOND
    most = (end[1] - begin[0]) / SECOND
    print(f"{name}: {measured.low:.2f} to {measured.high:.2f} s; the independent client: {least:.2f} to {most:.2f} s")
    assert measured.high is not None
    assert measured.low <= most
    assert least <= measured.high
    assert measured.high - measured.low < measured.low + 5, "so wide an interval would contain anything"


def with_probes(subject: str, *probes: dict[str, Any]) -> Guest:
    return probed(subject, [Probe.model_validate(probe) for probe in probes], Path())


def power_cut(
    victim: Machine, customer: Customer, recover: Callable[[], None], *guests: Guest, **site: Any
) -> tuple[TestFacts, Span]:
    """Cut the machine's power while a test watches. Return what the judge gets, and when the cut was made."""
    observer = fake_observer(clock=CLOCK, guests=guests, **site)
    watch = Watch(observer, "run", Snapshot("lab", True, {}, {}, {}, {}), cast("Objectives", None))
    try:
        watch.add(*guests)
        with watch.fast():
            watch.take_baseline()
            before = CLOCK.now().mono
            victim.cut_power()
            after = CLOCK.now().mono
            recover()
            customer.wait_until_served()
            CLOCK.sleep(1)
            watch.catch_up()
            CLOCK.sleep(2)
    finally:
        watch.stop()
    lines = [
        fault("plan", type="PowerCut", params={"node": victim.name}, undo={}),
        fault("inject", before=before, after=after),
        fault("effect", answer="yes", saw="off", low=before, high=after),
        *(Entry(kind, data, TEST) for kind, data in observer.lines),
    ]
    return gather(chained(lines)).tests[TEST], (before, after)


@contextmanager
def running(lab: Lab, name: str, address: str) -> Iterator[Machine]:
    machine = lab.machine(name, {"mgmt": f"{address}/24"})
    machine.start()
    try:
        yield machine
    finally:
        machine.cut_power()


def query(sql: str) -> bytes:
    """A login without a password and one query, in PostgreSQL's protocol 3.0."""
    login = b"user\0postgres\0\0"
    text = f"{sql}\0".encode()
    return struct.pack("!ii", len(login) + 8, 3 << 16) + login + b"Q" + struct.pack("!i", len(text) + 4) + text


@needs(POSTGRES, "pg_isready")
def test_postgresql_is_back_when_it_answers_queries_and_not_when_its_port_opens(lab: Lab) -> None:
    """It loses power with a million rows in its log alone."""
    programs = max(Path("/").glob(POSTGRES[1:])).parent
    owner = ("setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "env", "--chdir=/srv/db")
    settings = ("listen_addresses=*", "unix_socket_directories=", "max_wal_size=4GB", "autovacuum=off")
    server = (*owner, str(programs / "postgres"), "-D", "/srv/db", *(f"--{setting}" for setting in settings))
    rows = "CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders SELECT generate_series(1, 1000000)"
    with running(lab, "db", DATABASE) as db, lab.inside("controller"):
        db.run("install", "-d", "-o", "postgres", "-m", "700", "/srv/db")
        db.run(*owner, str(programs / "initdb"), "--no-sync", "--no-locale", "--auth=trust", "-D", "/srv/db")
        db.path("/srv/db/pg_hba.conf").write_text("host all all all trust\n")
        db.daemon(*server)

        def boot() -> None:
            CLOCK.sleep(2)
            db.start()
            db.path("/srv/db/postmaster.pid").unlink()
            db.daemon(*server)

        with Customer((DATABASE, 5432), query("SELECT 'it ' || 'works'"), b"it works") as customer:
            customer.wait_until_served()
            proposed = proposal([(5432, (DATABASE, 5432))], CLOCK)
            assert proposed is not None
            assert not proposed.but
            db.run(str(programs / "psql"), "-h", DATABASE, "-U", "postgres", "-c", rows)
            _, *arguments = proposed.probe["command"]["run"]
            port = {"tcp": {"host": DATABASE, "port": 5432}}
            ready = {
                "command": {"run": (str(programs / "pg_isready"), *arguments), "every": "200 ms", "timeout": "1 s"}
            }
            test, cut = power_cut(db, customer, boot, with_probes("vm:101", port, ready), with_probes("vm:102", port))
        assert "automatic recovery in progress" in db.run("cat", "/run/setpriv.out")

    begin, end = customer.outage(after=cut[1])
    recovered, opened = (judge_recovery_time(test, sid, {}) for sid in ("vm:101", "vm:102"))
    print(f"its port alone: {opened}")
    assert_contains("recovery time", recovered, cut, end)
    assert_contains("downtime", judge_downtime(test, "vm:101", {}), begin, end)
    assert (observed(test, "vm:101"), observed(test, "vm:102")) == ("application", "port")
    assert "pg_isready ended with status 1" in {streak.saw for streak in test.runs}, "it refused logins meanwhile"
    assert opened.low < recovered.low


@needs("keepalived", "busybox")
def test_a_service_is_down_until_keepalived_has_moved_its_address(lab: Lab) -> None:
    """The member that holds the address loses power."""
    with running(lab, "web1", "10.77.0.232") as first, running(lab, "web2", "10.77.0.233") as second:
        for machine, priority in ((first, 250), (second, 50)):
            machine.path("/srv/index.html").write_text("In stock")
            machine.path("/srv/keepalived.conf").write_text(KEEPALIVED % priority)
            machine.daemon("busybox", "httpd", "-f", "-h", "/srv")
            machine.daemon(
                "/usr/sbin/keepalived", "--dont-fork", "--log-console", "--vrrp", "-f", "/srv/keepalived.conf"
            )
        page = {"http": {"url": f"http://{VIRTUAL}/", "contains": "In stock"}}
        service = ClusteredService(("vm:111", "vm:112"), 1, 30, with_probes("service:web", page))
        with lab.inside("controller"), Customer((VIRTUAL, 80), b"GET / HTTP/1.0\r\n\r\n", b"In stock") as customer:
            customer.wait_until_served()
            test, cut = power_cut(first, customer, lambda: None, services=(service,))
        assert VIRTUAL in second.run("ip", "address")

    measured = judge_service_downtime(test, "service:web", {})
    assert_contains("service downtime", measured, *customer.outage(after=cut[1]))
    assert measured.low > 1.5, "VRRP waits for three advertisements"
    for rto, verdict in ((1, "rejected"), (30, "accepted")):
        test.scene = SceneLine(["pve1"], services={"service:web": SceneService(service.members, 1, rto)})
        (claim,) = RULES["late_services"].check(test)
        assert isinstance(claim, ClaimVerdict)
        assert claim.verdict == verdict
