"""How near corosync came to its token timeout while its network was slow or full.

Method: contributing/judging.md, "Corosync's margin".
"""

from collections.abc import Iterable, Mapping
from typing import Any

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, number
from pytest_pveha.judge.records import TestFacts, strings
from pytest_pveha.judge.registry import Definition, HasName, Measure, names
from pytest_pveha.logbook.kinds import RingLine
from pytest_pveha.terms.finding import Premise

_OWN_LINK = "Give corosync a link without other traffic"


def judge_worst_latency(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the highest mean round trip (ms) that corosync on one of the nodes measured between two readings."""
    # ``least`` and ``most`` bound a reading's mean round trip
    timed = [line for line in _readings(test, params) if line.least is not None and line.most]
    lacking = set(strings(params.get("nodes"))) - {line.node for line in timed}
    if lacking:
        raise Inconclusive(f"corosync on {', '.join(sorted(lacking))} measured no round trip during the fault")
    worst = max(timed, key=lambda line: line.most or 0)
    low = max(line.least for line in timed if line.least is not None)
    high = worst.most or 0
    about = f"{worst.node} → {worst.peer} on link {worst.link}, {_share(high, worst)}"
    return Measured((low + high) / 2, low, high, "ms", about=about)


@Definition(
    judge_worst_latency,
    "ms",
    title="corosync's worst latency",
    above="a round trip of corosync took {value} (objective: {objective})",
    remedy=_OWN_LINK,
)
def worst_latency(nodes: Iterable[HasName]) -> Measure:
    """The highest round trip that corosync measured on a link in use while its network was slow or full, in ms."""
    return Measure(params={"nodes": names(nodes)})


def judge_token_wait(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the longest wait for the token in ms that a reading showed; above the timeout if the token was lost."""
    lines = _readings(test, params)
    if lost := next((line for line in lines if line.tokens_lost), None):
        return Measured(None, lost.token + 1, None, "ms", about=f"the token timed out on {lost.node}")
    worst = max(lines, key=lambda line: line.token_wait)
    wait = worst.token_wait
    return Measured(wait, wait, wait, "ms", about=f"on {worst.node}, {_share(wait, worst)}")


@Definition(
    judge_token_wait,
    "ms",
    title="the longest wait for corosync's token",
    above="corosync waited {value} for its token (objective: {objective})",
    remedy=_OWN_LINK,
)
def token_wait(nodes: Iterable[HasName]) -> Measure:
    """The longest wait for corosync's token that was seen while its network was slow or full, in ms."""
    return Measure(params={"nodes": names(nodes)})


def judge_resent_messages(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many messages the nodes sent again."""
    count = sum(line.retransmits for line in _readings(test, params))
    return Measured(count, count, count, "count")


@Definition(
    judge_resent_messages,
    "count",
    title="corosync's retransmits",
    above="corosync had to send {value} messages again while the network was under load",
    remedy=_OWN_LINK,
    level="warning",
)
def resent_messages(nodes: Iterable[HasName]) -> Measure:
    """How many messages corosync sent again while its network was slow or full."""
    return Measure(params={"nodes": names(nodes)})


def judge_nic_load(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the per cent of its speed that the emptiest of the loaded NICs carried."""
    if not test.nic_loads:
        raise Inconclusive("no load of a network is on record")
    least = min(test.nic_loads, key=lambda load: load.share)
    about = f"{least.nic} of {least.node}, {least.sent:.0f} of {least.speed:.0f} Mbit/s"
    if least.senders:
        about += f" from {', '.join(least.senders)}"
    return Measured(least.share, least.share, least.share, "%", about=about)


@Definition(
    judge_nic_load,
    "%",
    title="the load on the NICs",
    below="a NIC carried only {value} of its speed (objective: {objective})",
    remedy="Look for a slower link between the nodes",
    disproves=Premise.NOTHING,
)
def nic_load() -> Measure:
    """The lowest load of a filled NIC, in per cent of its speed."""
    return Measure()


def _readings(test: TestFacts, params: Mapping[str, Any]) -> list[RingLine]:
    """Return the readings of the claim's nodes. Raises Inconclusive if one of them has none."""
    nodes = set(strings(params.get("nodes")))
    lines = [line for line in test.rings if line.node in nodes]
    if lacking := sorted(nodes - {line.node for line in lines}):
        raise Inconclusive(f"corosync's counters on {', '.join(lacking)} weren't read during a slow or full network")
    if not lines:
        raise Inconclusive("the claim names no node")
    return lines


def _share(milliseconds: float, line: RingLine) -> str:
    return f"{number(100 * milliseconds / line.token)} % of the token timeout of {line.token:.0f} ms"
