"""The order in which all commands list findings."""

from typing import Final

from pytest_pveha.terms.finding import Finding

UNNOTICED: Final = frozenset({"backup-job-stays-behind"})
"""Warnings of a loss that nothing else would tell of."""
GRAVE: Final = frozenset({"corosync-one-link", "corosync-one-switch", "corosync-one-nic", "capacity-tight", "no-bond"})
"""Warnings of a single failure that HA doesn't make good."""
RARE: Final = frozenset({"maintenance-quorum", "ceph-maintenance", "softdog", "unmoved", "backups-unverifiable"})
"""Warnings that matter only in a rare case, such as two failures at once."""
COMMON: Final = frozenset({"late-storage", "not-in-inventory"})
"""Warnings that are true of most sites."""


def rank(finding: Finding) -> tuple[bool, ...]:
    """Return a key that sorts failures before refusals and warnings, and what was seen before what couldn't be."""
    reasons_to_come_first = (
        finding.level == "fail",
        finding.counts,
        finding.code not in COMMON,
        finding.verdict == "rejected",
        finding.code in UNNOTICED,
        finding.code in GRAVE,
        finding.code not in RARE,
    )
    return tuple(not reason for reason in reasons_to_come_first)
