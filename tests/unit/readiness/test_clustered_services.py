"""No node may carry all members of a service, or its majority."""

from dataclasses import replace
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.handles.guests.application import Client
from pytest_pveha.handles.guests.guest import ClusteredService, Guest
from pytest_pveha.readiness.check import REGISTERED
from tests.support.fake_site import fake_observer


def found(needs: int, *members: str) -> list[tuple[str, str]]:
    """The findings' subjects and verdicts. Each member is its node, then maybe a blank and what is wrong with it."""
    row = fake_observer().site.cluster.guests()["vm:101"]
    rows = {}
    guests = []
    for number, member in enumerate(members, 111):
        sid = f"vm:{number}"
        (node, _, trouble) = member.partition(" ")
        if trouble != "hidden":
            rows[sid] = replace(row, node=node, status="stopped" if trouble == "stopped" else "running")
        guests.append(Guest(sid, "gold", None, (), clients=(Client(("false",), Path()),) * (trouble == "silent")))
    service = ClusteredService(tuple(guest.sid for guest in guests), needs, 10, Guest("service:db", "", None, ()))
    site = {"cluster": {"guests": rows}, "services": (service,), "without_ha": tuple(guests), "clock": LiveClock()}
    answer = REGISTERED["services"]["services-apart"].ask(fake_observer(**site))
    return [(finding.subject, finding.verdict) for finding in answer.findings]


@pytest.mark.parametrize(
    ("needs", "members", "nodes"),
    [
        (1, ["pve1", "pve2"], []),
        (1, ["pve1", "pve1"], ["pve1"]),
        (1, ["pve1", "pve1", "pve2"], []),
        (2, ["pve1", "pve2", "pve3"], []),
        (2, ["pve1", "pve1", "pve2"], ["pve1"]),
        (3, ["pve1", "pve1", "pve2", "pve3"], ["pve1"]),
        (3, ["pve1", "pve1", "pve2", "pve2", "pve3"], []),
        (1, ["pve1 stopped", "pve2"], ["pve2"]),
        (2, ["pve1 silent", "pve2", "pve3"], ["pve2", "pve3"]),
    ],
)
def test_the_nodes_that_the_service_would_not_outlast(needs: int, members: list[str], nodes: list[str]) -> None:
    assert found(needs, *members) == [(node, "rejected") for node in nodes]


def test_a_member_that_the_api_hides_is_unknown() -> None:
    assert found(1, "pve1", "pve2 hidden") == [("vm:112", "inconclusive")]
