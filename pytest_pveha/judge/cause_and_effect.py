"""Which failures lead to which others, so that a rejection begins with its cause.

A test notes its findings in the order in which it looks, and the rules for every test judge only afterwards. The codes
are names here, because the judge can't import the conditions that define them.
"""

from collections.abc import Callable, Sequence
from typing import Final

from pytest_pveha.terms.finding import Finding

RAN_TWICE: Final = frozenset(
    {"guest-wrote-twice", "double_runs", "guest-runs-twice", "one-process", "overlaps", "runs_on_two_nodes"}
)
_KEPT_QUORUM: Final = frozenset({"isolated-node-quorate", "minority-quorate", "both_quorate"})
_NOT_RESET_IN_TIME: Final = frozenset(
    {
        *("node-stays-up", "node-not-reset", "minority-not-reset", "loser-not-reset", "isolated-node-not-reset"),
        *("failed_watchdogs", "last_reset", "reset_after", "reset_after_last_feed", "fence_margin"),
    }
)
_STARTED_TOO_EARLY: Final = frozenset({"moved-without-fence", "half_alive", "start_after_death", "not_before_death"})
_RELAPSED: Final = frozenset({"guest-restarted-again", "guest-down-again"})

CHAINS: Final[Sequence[Sequence[frozenset[str]]]] = (
    (_KEPT_QUORUM, _NOT_RESET_IN_TIME, _STARTED_TOO_EARLY, RAN_TWICE, _RELAPSED | {"lost_writes"}),
    (frozenset({"other-node-lost", "other-node-reset", "ceph-stopped-serving", "disk-requests-failed"}), _RELAPSED),
    (frozenset({"log-out-of-memory"}), frozenset({"log-container-killed"}), _RELAPSED),
    (frozenset({"taken-out-of-ha"}), frozenset({"guests-not-started", "guests-not-responding"})),
)
"""Each link of a chain leads to all later ones."""


def causes_first[T](items: Sequence[T], code_of: Callable[[T], str]) -> list[T]:
    """Return the items in their order, but each behind those that lead to it. An empty code takes no part."""
    codes = [code_of(item) for item in items]
    order: dict[int, None] = {}

    def place(position: int) -> None:
        if position in order:
            return
        if causes := _causes_of(codes[position]):
            for other, code in enumerate(codes):
                if code in causes:
                    place(other)
        order[position] = None

    for position in range(len(items)):
        place(position)
    return [items[position] for position in order]


def code_of_failure(finding: Finding) -> str:
    """Return the code of a finding that rejects its test; empty for any other, because that explains nothing."""
    return finding.code if finding.counts and finding.verdict == "rejected" else ""


def cause_of(effect: Finding, findings: Sequence[Finding]) -> Finding | None:
    """Return the first of the findings that leads to this one."""
    causes = _causes_of(code_of_failure(effect))
    return next((finding for finding in findings if code_of_failure(finding) in causes), None)


def effects(cause: Finding, findings: Sequence[Finding]) -> list[Finding]:
    """Return the failures to which the cause leads: the first of each later link, the most direct one first."""
    found = []
    for link in _links_after(code_of_failure(cause)):
        found += [finding for finding in findings if code_of_failure(finding) in link][:1]
    return found


def _causes_of(code: str) -> set[str]:
    causes: set[str] = set()
    for chain in CHAINS:
        for position, link in enumerate(chain):
            if code in link:
                causes.update(*chain[:position])
    return causes


def _links_after(code: str) -> Sequence[frozenset[str]]:
    for chain in CHAINS:
        for position, link in enumerate(chain[:-1]):
            if code in link:
                return chain[position + 1 :]
    return ()
