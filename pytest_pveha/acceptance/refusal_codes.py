"""What the code of a refusal means for the record: a defect of the site, an obstacle to a test, or nothing.

The codes are defined beside the checks that find them. A test holds these names to those definitions.
"""

from typing import Final

from pytest_pveha.terms.finding import Finding

DEFECTS: Final = frozenset({
    # a fault refuses itself
    "already-down", "power-control-unusable", "restore-no-backup", "site-unreadable", "watchdog-unarmed",
    # a safety check refuses it
    "ceph-flag-stops-healing", "ceph-last-copies", "ceph-link-missing", "ceph-mons-too-few", "clocks-apart",
    "corosync-conf-differs", "cut-outlasts-watchdog", "expected-votes-overridden", "guest-cannot-start",
    "guest-in-error-state", "ha-is-disarmed", "membership-too-slow", "no-replica-there", "not-quorate-now",
    "paused-guest-at-risk", "quorum-device-needed", "quorum-device-undescribed", "restore-backup-broken",
    "restore-no-key", "stale-lock", "survivor-in-maintenance", "two-node-left-on", "votes-too-few", "watchdog-in-use",
})  # fmt: skip
"""The refusals that speak against the site."""
PRECAUTIONS: Final = frozenset({
    "boot-cards", "boot-needs-passphrase", "ceph-not-ok-to-stop", "ceph-rebuild-too-big", "guest-cannot-return",
    "no-memory-left", "no-survivor-responds", "restore-no-memory", "restore-no-space", "two-node-split",
})  # fmt: skip
"""The refusals that last until the site changes, but only protect a test. They show no defect."""
OBSTACLES: Final = frozenset({
    "ceph-rebuild-too-big", "lacks-redundancy", "not-applicable", "restore-denied", "restore-lacks-settings",
    "restore-no-backup", "restore-no-memory", "restore-no-response", "restore-no-space", "restore-not-isolated",
    "ruled-out", "spares-production", "two-node-split",
})  # fmt: skip
"""Why a test can't run until somebody changes the site. Neither can one that lacks a need of its target."""
TOO_COSTLY: Final = frozenset({"clean-stops-not-granted", "downtime-not-granted", "moves-not-granted"})
"""Why a node can't be emptied under the present consent."""
CANNOT_BE_EMPTIED: Final = TOO_COSTLY | {
    "guest-did-not-shut-down", "guest-must-not-stop", "no-room-to-evacuate", "node-serves-storage",
}  # fmt: skip
"""Why a node can't be emptied until somebody changes the site or the consent."""
SEEN_BY_CHECKS: Final = frozenset({
    "boot-cards", "boot-needs-passphrase", "disks", "guest-cannot-return", "guest-cannot-start", "needs",
    "no-memory-left", "no-replica-there", "stale-lock",
})  # fmt: skip
"""The obstacles to a node's test that the readiness checks or the safety check of each look find too."""


def is_caused_by_cluster(finding: Finding) -> bool:
    """Return whether the finding is a refusal for a lasting defect. A missing consent or a running backup is none."""
    return finding.level == "unsafe" and finding.code in DEFECTS


def is_obstacle(finding: Finding) -> bool:
    return finding.code in OBSTACLES or finding.code.startswith("needs-")


def rules_out_a_node(finding: Finding) -> bool:
    """Return whether that reason against the test of a node lasts until somebody changes the site or the consent."""
    return finding.code in CANNOT_BE_EMPTIED or finding.code in PRECAUTIONS or is_obstacle(finding)
