"""Why a result no longer counts, or still does. A rule answers with one of these findings, or with None.

Each text is a whole sentence, because a record prints it as it is. No run reports these codes, and no site can change
their level.
"""

from typing import Final

from pytest_pveha.terms.finding import Code


def _reason(name: str, sentence: str) -> Code:
    return Code(name, sentence, remedy="", level="unknown")


# --- a rejection that no later result replaces

NO_LATER_RESULT: Final = _reason("no-later-result", "No later run has a clear result.")
NOT_TAKEN_OVER: Final = _reason("not-taken-over-since", "No later drill has brought {guests} back.")
STILL_LATE: Final = _reason("still-late", "No later run measured {guests} again.")
ONLY_TEST_GUESTS: Final = _reason("only-test-guests-since", "Later runs measured test guests, not {guests}.")
NOT_TIMED_AGAIN: Final = _reason("not-timed-again", "No later run measured {guests} in this test.")
NOT_REPEATED: Final = _reason("not-repeated", "No later run repeated this test on {targets}.")

# --- a pass that has gone stale

EXPIRED: Final = _reason("proof-expired", "It is older than the {days:g} days for which a proof holds.")
NODES_ADDED: Final = _reason("nodes-added", "The cluster was tested without {nodes}.")
NODES_GONE: Final = _reason("nodes-gone", "The cluster was tested before {nodes} left it.")
UPDATED: Final = _reason("updated-since", "Updated since: {updates}.")
UPDATE_DECLARED: Final = _reason("update-declared", "The inventory says that the nodes run Proxmox VE {version} now.")
UPDATE_WATCHED: Final = _reason(
    "update-watched", "Run {run} watched an update, and no run has read the versions since."
)
RECONFIGURED: Final = _reason("reconfigured", "Changed since: {settings}.")
NODE_CHANGED: Final = _reason("node-changed", "Changed since: its {parts}.")
OBJECTIVE_TIGHTENED: Final = _reason("objective-tightened", "It misses the present value of {objectives}.")
FAILED_RUN_MISSING: Final = _reason(
    "failed-run-missing", "The later run {run} was {verdict}, and its evidence is missing or unusable."
)
RUN_UNUSABLE: Final = _reason("later-run-unusable", "The later run {run} can't be used, and may have rejected it.")
BACKUPS_UNLISTED: Final = _reason("backups-unlisted", "{error}")

# --- a node's software that no other node has proven

NO_MASTER_LOSS: Final = _reason("no-master-loss", "No node with its versions has been lost as CRM master since.")
NO_KERNEL_LOSS: Final = _reason(
    "no-kernel-loss", "No node that is known to have its hardware has been lost on that kernel."
)
NO_TRIAL: Final = _reason("no-trial-since", "No trial has seen test guests work on it since.")

# --- a guest that hasn't come back since its test

START_FAILED: Final = _reason("start-failed-since", "It failed to start on {nodes} after it was tested.")
RTO_MISSED: Final = _reason("rto-missed-since", "It missed its RTO in a real outage after it was tested.")
SIGNED_TIME_MISSED: Final = _reason(
    "signed-time-missed", "It missed its signed time in a real outage after it was tested."
)

# --- a standby's drill that no longer fits its runbook

DRILL_CHANGED: Final = _reason(
    "drill-changed", "The inventory has changed how the standby restores or checks {guests}."
)
NO_TURN: Final = _reason("no-turn", "No drill could restore it now.")
EARLIER_GUEST: Final = _reason("earlier-guest", "The runbook now restores {guest} before it.")
UNTRIED_NODE: Final = _reason(
    "untried-node", "The runbook now restores {guest} on {node}, where the drill restored nothing."
)
CROWDED_NODE: Final = _reason(
    "crowded-node", "Node {node} now has too little memory for it beside the guests before it."
)
GUEST_DROPPED: Final = _reason(
    "guest-dropped", "The runbook no longer restores {dropped} before {guest}, whose command may need it."
)
SLOWER_RESTORES: Final = _reason(
    "slower-restores", "Backups or start delays have grown so much that it may miss its RTO."
)
