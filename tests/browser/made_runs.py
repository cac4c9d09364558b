"""Runs of any size for the report, as large as the demo's by default."""

from typing import Any

from pytest_pveha.judge.timeline import ChartedAnswers, ChartedFault, Expectation, ProbeTimeline, TestTimeline
from pytest_pveha.terms import left_out
from tests.support import report_samples as samples

Run = tuple[dict[str, Any], list[TestTimeline], dict[str, Any]]
"""verdict.json, the timelines and environment.json."""

FAULTS = ("power-cut", "kernel-crash", "partition", "maintenance", "ceph-network-cut")
PHASES = (("fault", 0.0), ("membership lost", 2.1), ("fence", 66.7), ("application", 157.5), ("quorum whole", 401.9))
_ACCEPTED = {"verdict": "accepted", "reason": "all hold", "findings": []}
ROLES = ("crm-master", "other-1")


def made_run(*, scenarios: int = 23, guests: int = 6) -> Run:
    """Return a run with two roles for each scenario, one test for each guest, one rejected test, and much left out."""
    ids = [f"vm:{number}" for number in range(101, 101 + guests)]
    tests = []
    timelines = []
    for number in range(scenarios):
        for role in ROLES:
            slow = number == 3 and role == "crm-master"
            test, timeline = _node_test(number, role, ids, slow=slow)
            tests.append(test)
            timelines.append(timeline)
    tests += [_guest_test(guest) for guest in ids]
    tests += [_left_out(number) for number in range(34)]
    verdict = {
        "schema": 1,
        "run": "20260102T080000Z-7f3a90c2",
        "site": "made-up",
        "simulated": True,
        "started": "2026-01-02T08:00:00.000000Z",
        "finished": "2026-01-02T13:41:12.400000Z",
        "verdict": "rejected",
        "scope": "one-per-role",
        "gate": {"verdict": "accepted", "checks": [_check(number) for number in range(31)]},
        "not_proven": [samples.unproven("lost_writes", samples.found("no guest is a canary", "not proven"))],
        "levels": [],
        "tests": tests,
        "campaign": None,
        "approval": None,
        "left": {"compared": True, "differences": [], "surroundings": ["nft tables of pve1: ip mangle → nothing"]},
    }
    environment = {
        "cluster": "made-up",
        "versions": {"pve1": "9.1.9", "pve2": "9.1.9", "pve3": "9.1.9"},
        "inventory": "made-up.yml",
        "operator": "Jo Fischer",
        "signer": "ha-team@example.org",
        "findings": {"owner": "platform team", "within": 30 * 86400.0},
        "guests": {ids[0]: "registry.internal.example.org"},
    }
    return verdict, timelines, environment


def _claim(subject: str, value: float, limit: float = 300.0, **more: Any) -> dict[str, Any]:
    return {
        "measure": "recovery_time",
        "subject": subject,
        "value": value,
        "low": value - 1.1,
        "high": value + 1.2,
        "unit": "s",
        "censored": False,
        "op": "at_most",
        "objective": limit,
        "verdict": "rejected" if value > limit else "accepted",
        **more,
    }


def _node_test(number: int, role: str, guests: list[str], *, slow: bool) -> tuple[dict[str, Any], TestTimeline]:
    """A fault of one node; if it is slow, each fifth guest is too late."""
    ident = f"suites/nodes/test_loss.py::test_loss_of_kind_{number}[{role}]"
    title = f"A node lost in way {number} is fenced, and its HA guests answer again elsewhere within their RTO."
    backs = [312.0 if slow and not index % 5 else 157.5 + index / len(guests) for index in range(len(guests))]
    node = "pve2" if role == "crm-master" else "pve1"
    test = {
        "id": ident,
        "title": title,
        **(samples.ended(samples.missed(_claim(guests[0], 312.0))) if slow else _ACCEPTED),
        "repaired": [f"vm:101 was on pve2, so it was moved to {node}"],
        "claims": [
            *(_claim(guest, back) for guest, back in zip(guests, backs, strict=True)),
            _claim("cluster", 0, 0, measure="collateral_resets", unit="count", low=0, high=0, op="none"),
        ],
        "phases": [
            {"name": name, "start": at, "low": at - 0.4, "high": at + 0.5, "source": "api"} for name, at in PHASES
        ],
    }
    probes = tuple(
        ProbeTimeline(
            f"tcp:{guest}",
            guest,
            "tcp",
            (
                ChartedAnswers(-9.9, 1.0, "good", "connected"),
                ChartedAnswers(1.0, back - 2.0, "bad", "no answer in 1.0 s"),
                ChartedAnswers(back - 2.0, back, "unknown", "sampler late"),
                ChartedAnswers(back, 420.0, "good", "connected"),
            ),
        )
        for guest, back in zip(guests, backs, strict=True)
    )
    expected = (Expectation(f"{node} is fenced", 240.0, "met", f"{node} is unknown, fenced", 66.2, 67.2),)
    broken = (ChartedFault(FAULTS[number % len(FAULTS)], (node,), node),)
    return test, TestTimeline(ident, ((role, node),), True, probes, expected, broken=broken)


def _guest_test(guest: str) -> dict[str, Any]:
    return {
        "id": f"suites/guests/test_each_guest.py::test_killed[{guest}]",
        "title": "When a guest's process is killed, HA restarts it on the same node within its RTO.",
        **_ACCEPTED,
        "repaired": [],
        "claims": [_claim(guest, 21.4)],
        "phases": [],
    }


def _left_out(number: int) -> dict[str, Any]:
    return {
        "id": f"suites/stretched/test_rooms.py::test_room_{number}",
        "title": f"When room {number} is lost, the other one runs all guests.",
        **samples.ended(left_out.NOT_APPLICABLE(why=f"it needs {2 + number % 12} rooms, and the inventory has none")),
        "repaired": [],
        "claims": [],
        "phases": [],
    }


def _check(number: int) -> dict[str, str]:
    title = f"Check {number}: every corosync runs with the cluster's token and consensus"
    return {
        "id": f"check-{number}",
        "title": title,
        "answer": "yes",
        "saw": "token 3.125 s on every node",
        "advice": "",
    }
