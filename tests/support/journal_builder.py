"""Handmade journals: a whole accepted run, from which tests change or take away."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from pytest_pveha.logbook import upgrade
from pytest_pveha.logbook.journal import FIRST, Line, digest
from pytest_pveha.logbook.rules_version import RULES
from pytest_pveha.logbook.upgrade.scenarios import with_scenarios

S = 1_000_000_000
FAULT_AT = 1_000.0
"""Journal seconds at which the builder's fault takes effect, give or take half a second."""
TEST = "suites/nodes/test_power_loss.py::test_power_loss[crm-master]"

HOME = {"was": "running@pve1", "ha": True, "rto": 300.0}
"""What the journal says of the builder's guest before the fault."""

SCENE = {
    "nodes": ["pve1", "pve2"],
    "guests": {"vm:101": HOME},
    "canaries": {},
    "slowdown": 1.5,
    "settle": 1200.0,
    "audits": ["boot_ids"],
}
"""The site before the fault."""


@dataclass(frozen=True)
class Entry:
    """A line before it has its place: kind, data and test."""

    kind: str
    data: dict[str, Any]
    test: str | None = None


def chained(entries: Iterable[Entry]) -> list[Line]:
    """The entries as lines of one journal, a second apart, with a true chain, as ``read`` returns them."""
    lines: list[Line] = []
    prev = FIRST
    for seq, entry in enumerate(entries):
        utc = f"2026-01-02T08:{seq // 60:02d}:{seq % 60:02d}.000000Z"
        data = dict(entry.data)
        if entry.kind == "run.open":  # the suites' tests have their marks
            data = with_scenarios(data)
        line = Line(1, seq, prev, seq * S, utc, entry.kind, entry.test, data)
        lines.append(line)
        prev = digest(line.encode())
    return upgrade.journal(lines)


def ns(seconds: float) -> int:
    """Journal nanoseconds of a moment relative to the fault."""
    return round((FAULT_AT + seconds) * S)


def run_open(**changes: Any) -> Entry:
    """The opening of a run of one test on a simulated site, as a whole."""
    data: dict[str, Any] = {
        "run": "r1",
        "site": "lab",
        "simulated": True,
        "cluster": "lab",
        "pveha": "0.1.0",
        "pve": {"pve1": "9.1.9"},
        "inventory_sha256": "0" * 64,
        "scope": "all",
        "partial": False,
        "selected": [{"id": TEST, "title": "A node that loses power is fenced"}],
        "not_selected": [],
        "not_applicable": [],
        "waived": [],
        "objectives": {},
        "rules": RULES,
    }
    return Entry("run.open", data | changes)


def gate(answer: str = "yes", **changes: Any) -> Entry:
    """A gate of one check."""
    check = {"id": "quorum", "title": "The cluster is quorate", "answer": answer, "saw": "3 of 3", "advice": "wait"}
    return Entry("gate", {"checks": [check | changes]})


def samples(probe: str, answer: str, first: float, last: float, **changes: Any) -> Entry:
    """Ten answers a second from ``first`` to ``last``, seconds relative to the fault, each taking 2 ms."""
    data = {
        "probe": probe,
        "subject": ":".join(probe.split(":")[1:3]),
        "answer": answer,
        "saw": {"good": "connected", "bad": "no answer"}.get(answer, "this machine: EMFILE"),
        "first": ns(first),
        "last": ns(last),
        "first_end": ns(first) + 2_000_000,
        "last_end": ns(last) + 2_000_000,
        "count": round((last - first) * 10) + 1,
        "worst_gap": S // 10,
        "worst_late": 0,
    }
    return Entry("samples", data | changes, TEST)


def seen(what: str, old: str | None, new: str, low: float, high: float, source: str = "api") -> Entry:
    """Something changed between two moments relative to the fault."""
    return Entry(
        "seen", {"what": what, "old": old, "new": new, "low": ns(low), "high": ns(high), "source": source}, TEST
    )


def read_processes(node: str, first: float, last: float) -> Entry:
    """The node's processes were read every ten seconds between two moments relative to the fault."""
    changes = {"subject": f"node:{node}:processes", "count": round((last - first) / 10) + 1, "worst_gap": 10 * S}
    return samples(f"processes:{node}", "good", first, last, **changes)


def runs(sid: str, node: str, *moments: float) -> list[Entry]:
    """The guest's process was seen on the node from the first moment on, gone at the second one, there again …"""
    what = f"runs/{sid}@{node}"
    entries = list[Entry]()
    for number, moment in enumerate(moments):
        old, new = ("running", "gone") if number % 2 else ("gone", "running")
        entries.append(seen(what, old if number or moment > -10 else None, new, moment, moment, "process table"))
    return entries


def task(kind: str, vmid: str, begin: float, end: float, node: str = "pve2") -> list[str | int]:
    """A row of the line ``tasks``: it ran between two moments relative to the fault."""
    return [kind, vmid, node, ns(begin), ns(end)]


def task_line(rows: list[list[str | int]], test: str | None = TEST, **changes: Any) -> Entry:
    """The line ``tasks`` with these rows, of which none has failed."""
    return Entry("tasks", {"tasks": rows, "took": [], "failed": []} | changes, test)


def fault(kind: str, **data: Any) -> Entry:
    """A line of the builder's power cut."""
    return Entry(f"fault.{kind}", {"fault": "power-cut-1", **data}, TEST)


def claim(measure: str, subject: str, op: str, objective: float | None, unit: str = "s", **params: Any) -> Entry:
    """A claim."""
    data = {"measure": measure, "subject": subject, "params": params, "op": op, "objective": objective, "unit": unit}
    return Entry("claim", data, TEST)


def accepted_run() -> list[Entry]:
    """A run in which pve1 loses power, vm:101 comes back on pve2 after 147 s, and everything is proven."""
    undo = {"verb": "power_on", "params": {"node": "pve1"}}
    return [
        run_open(),
        Entry("snapshot", {"as": "found", "site": {}}),
        gate(),
        Entry(
            "test.open",
            {
                "id": TEST,
                "title": "A node that loses power is fenced",
                "roles": {"crm-master": "pve1"},
                "expected_seconds": 600,
            },
            TEST,
        ),
        Entry("watch", {"probe": "tcp:vm:101", "subject": "vm:101", "what": "tcp", "period_ms": 1000}, TEST),
        seen("membership/pve1", None, "online", -20, -19.9),
        seen("node_status/pve1", None, "online", -20, -19.9),
        seen("service/vm:101", None, "started@pve1", -20, -19.9),
        Entry("scene", SCENE, TEST),
        *runs("vm:101", "pve1", -20, 0),
        *runs("vm:101", "pve2", 127),
        read_processes("pve1", -20, 0),
        read_processes("pve1", 60, 500),
        read_processes("pve2", -20, 500),
        fault("plan", type="PowerCut", params={"node": "pve1"}, undo=undo),
        fault("inject", before=ns(-2), after=ns(-1.9)),
        fault("effect", answer="yes", saw="BMC off twice, silent", low=ns(-0.5), high=ns(0.5)),
        samples("tcp:vm:101", "good", -30, -0.1),
        seen("membership/pve1", "online", "offline", 6, 7),
        seen("node_status/pve1", "online", "unknown", 16, 17),
        seen("node_status/pve1", "unknown", "fence", 66, 67),
        seen("service/vm:101", "started@pve1", "fence@pve1", 66, 67),
        seen("node_status/pve1", "fence", "unknown", 126, 127),
        seen("service/vm:101", "fence@pve1", "started@pve2", 126, 127),
        seen("process_start/vm:101@pve2", None, "started", 126.5, 128, "ps on pve2"),
        Entry(
            "expect",
            {
                "condition": "node pve1 is fenced",
                "within": 240,
                "outcome": "met",
                "saw": "yes",
                "low": ns(126),
                "high": ns(127),
            },
            TEST,
        ),
        samples("tcp:vm:101", "bad", 0.0, 147.0),
        fault("heal"),
        fault("healed", answer="yes", saw="chassis on"),
        fault("close", outcome="healed"),
        seen("membership/pve1", "offline", "online", 400, 401),
        Entry(
            "expect",
            {
                "condition": "quorum is whole from every node's view",
                "within": 900,
                "outcome": "met",
                "saw": "yes",
                "low": ns(405),
                "high": ns(406),
            },
            TEST,
        ),
        claim("recovery_time", "vm:101", "at_most", 300),
        claim("downtime", "vm:101", "at_most", 300),
        claim("not_before_death", "vm:101", "at_least", 0, node="pve1"),
        claim("collateral_resets", "cluster", "none", None, "count"),
        claim("violations", "cluster", "none", None, "count"),
        samples("tcp:vm:101", "good", 147.1, 500),
        Entry("audit", {"audit": "boot_ids", "answer": "yes", "saw": "pve2, pve3 as before"}, TEST),
        task_line([task("qmstart", "101", 126, 128)]),
        Entry("test.close", {"outcome": "passed", "error": None, "reason": ""}, TEST),
        Entry("snapshot", {"as": "left", "site": {}}),
        Entry("run.close", {"exit_reason": "finished", "not_run": []}),
    ]


def without(entries: Iterable[Entry], kind: str) -> list[Entry]:
    """The entries without those of a kind."""
    return [entry for entry in entries if entry.kind != kind]


def changed(entries: Iterable[Entry], kind: str, **changes: Any) -> list[Entry]:
    """The entries, with other data in those of a kind."""
    return replaced(entries, kind, lambda entry: Entry(kind, entry.data | changes, entry.test))


def replaced(entries: Iterable[Entry], kind: str, by: Callable[[Entry], Entry]) -> list[Entry]:
    """The entries, with those of a kind made anew."""
    return [by(entry) if entry.kind == kind else entry for entry in entries]
