"""Why a test is not part of a run. The plan and the journal list each such test with one of these codes."""

from typing import Any, Final

from pytest_pveha.terms.finding import Code, Finding, define


def _reason(name: str, headline: str, remedy: str, verdict: str = "not proven") -> Code:
    return define(name, headline, remedy, "unknown", verdict=verdict)


_SELECT: Final = "To include them, use `pveha run` without -k, -m and paths"
_AGAIN: Final = "Repeat the same command in the next window"

DESELECTED: Final = _reason("deselected", "the command line selects other tests", _SELECT)
NOT_CONTINUED: Final = _reason(
    "not-continued", "this run only continues an earlier one", "Run `pveha acceptance` to combine their results"
)
NOT_DUE: Final = _reason("not-due", "it isn't due", "Run without --if-due")
NOT_DRAWN: Final = _reason("not-drawn", "the campaign drew other tests", "Run more scenarios, or all tests")
NOT_COLLECTED: Final = _reason("not-collected", "it could not be collected", "Correct the file, and run again")
FILE_SKIPPED: Final = _reason("file-skipped", "it was skipped as a whole", "Give the file what it lacks, and run again")
OUTSIDE_SCOPE: Final = _reason("outside-scope", "the run keeps to the scope {scope}", "Run with --pveha-scope all")
OUTSIDE_PRESET: Final = _reason("outside-preset", "the run keeps to the preset {preset}", "Run without the preset")
OTHER_NODE: Final = _reason("other-node", "the run is for {node} alone", "Run without --pveha-node")
NODE_NOT_GRANTED: Final = _reason(
    "node-not-granted", "the consent doesn't grant {node}", "Have it granted, and add it to consent.targets"
)
COVERED: Final = _reason(
    "covered",
    "other tests of this run inject the same faults",
    "Select it with -k, or run with --pveha-scope all",
)
LATER: Final = _reason("later-run", "it does not fit into {within}; planned for run {number}", _AGAIN)
TOO_LONG: Final = _reason(
    "too-long", "it may take {takes:duration}, and --pveha-within allows {within}", "Give --pveha-within more time"
)
IN_NO_NIGHT: Final = _reason(
    "in-no-night",
    "the consent refuses it, so --pveha-within plans it for no run",
    "Run `pveha plan` without --within to see what the consent lacks",
)
ONLY_LOOKS: Final = _reason(
    "only-looks",
    "it only reads, and the run didn't select it",
    "Run with -m 'destructive or readiness'",
)
NOT_GRANTED: Final = _reason(
    "not-granted", "the consent doesn't grant {kind}", "Have it granted, and add it to consent.faults"
)
OWN_TEST_NOT_GRANTED: Final = _reason(
    "own-test-not-granted",
    "consent.own_tests doesn't list it",
    "Ask for a consent that lists it: pveha plan INVENTORY --preset acceptance --consent",
)
RESET_NOT_GRANTED: Final = _reason(
    "site-reset-not-granted",
    "the consent doesn't grant site_reset",
    "If all nodes and guests may be reset at once, ask for it: pveha plan INVENTORY --consent --site-reset",
)
SPARES_PRODUCTION: Final = _reason(
    "spares-production",
    "it would stop or freeze production guests (production: {mode})",
    "Run it before go-live, or have `production: all` granted and select it with --pveha-production all -k NAME",
)
CRASHES_ONLY_ONCE: Final = _reason(
    "crashes-only-once",
    "another test has the one power cut of {node} (production: once); the event `home_power_loss` would share it",
    "Use that event in place of a power cut of its own, or run the test alone",
)
NO_HOME: Final = _reason("no-home", "{guest} runs on no node", "Start the guest, and run again")
NO_TEST_GUESTS: Final = _reason(
    "no-test-guests",
    "production is spared, and the inventory has no test guests to crash in its place",
    "Add `test_guests: {{ids: [9100, 9139]}}` with free VMIDs. To CRASH your own guests instead, write "
    "`production: all`. Either needs a new consent",
)
UNPROVABLE: Final = _reason(
    "lacks-redundancy", "{why}", "Add that redundancy and describe it in the inventory, or waive the test"
)
MASTER_NOT_MOVED: Final = _reason(
    "master-not-moved",
    "no node that suits the test plays {role} while {subject} is CRM master, and the run can't change the master",
    "Remove that cause. Or type `systemctl stop pve-ha-crm` on {subject}, and `systemctl start pve-ha-crm` once "
    "`ha-manager status` names another master",
)
NOT_APPLICABLE: Final = _reason("not-applicable", "{why}", "", "not applicable")
RULED_OUT: Final = _reason(
    "ruled-out", "{why}", "If you need this proven, change the site and describe it in the inventory", "not applicable"
)
"""The site isn't built for the test's fault. The run's verdict stays."""
WAIVED: Final = _reason(
    "waived", "{why} ({owner}, until {until})", "Remove the cause before the waiver expires, and run the test", "waived"
)

NOT_SELECTED: Final = frozenset(
    code.name
    for code in (
        *(DESELECTED, NOT_DRAWN, NOT_COLLECTED, FILE_SKIPPED, OUTSIDE_SCOPE, OUTSIDE_PRESET, OTHER_NODE),
        *(NOT_CONTINUED, NOT_DUE, NODE_NOT_GRANTED, LATER, TOO_LONG, IN_NO_NIGHT),
    )
)
"""The codes of tests whose absence makes a run partial."""

UNASKED: Final = frozenset(
    code.name
    for code in (DESELECTED, NOT_DRAWN, OUTSIDE_SCOPE, OUTSIDE_PRESET, OTHER_NODE, NOT_CONTINUED, NOT_DUE, ONLY_LOOKS)
)
"""The codes of tests that nobody asked this run for. Reports call them further tests, and never unproven."""


def row(test: str, title: str, why: Finding) -> dict[str, Any]:
    """Return a test that is left out, as plans and journals list it."""
    return {"id": test, "title": title, "reason": why.text, "finding": why.to_json()}
