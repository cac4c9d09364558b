"""Lines about the run as a whole: its opening, gate, plan, notes and end."""

from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any

from pytest_pveha.logbook.json_models import Omitted, Shape, model
from pytest_pveha.logbook.kinds.base import NEVER, LineData
from pytest_pveha.terms.finding import Finding


@model
class ListedTest(Shape):
    """A test in a list of the opening line; with the reason if it is left out."""

    id: str = ""
    title: str = ""
    reason: Omitted[str | None] = None
    finding: Omitted[Finding | None] = None


@model
class RecordedApproval(Shape):
    """The second signature that armed the run, as checked at its beginning."""

    approved_by: str = ""
    key: str = ""
    """The key's fingerprint."""
    plan_digest: str = ""


@model
class RecordedConsent(Shape):
    """Who allowed the run's faults, and for when."""

    granted_by: str = ""
    change_ticket: str = ""
    not_before: str = ""
    not_after: str = ""
    window: str | None = None
    """The recurring hours of a standing consent."""


@model
class DrawnStep(Shape):
    """A test that a campaign drew."""

    step: int | None = None
    id: str = ""


@model
class Draw(Shape):
    """The tests that a campaign drew at random."""

    seed: int | None = None
    scenarios: int | None = None
    steps: Sequence[DrawnStep] = ()


@model
class RunOpen(LineData):
    """The first line: the site, and what the run is to do."""

    KIND = "run.open"
    CONTROL = True

    run: str = ""
    site: str = ""
    simulated: bool = True
    proxmox: bool = True
    cluster: str = ""
    pveha: str = ""
    build: Omitted[str | None] = None
    """The commit of pytest-pveha, and the checksum of its code."""
    pve: Mapping[str, str] = field(default_factory=dict)
    """Each node's version of Proxmox VE."""
    software: Omitted[Mapping[str, Any] | None] = None
    """Each node's packages, kernel, firmware, watchdog and NICs."""
    inventory_sha256: str = ""
    scope: str = ""
    partial: bool = True
    """Whether the user left tests out."""
    selected: Sequence[ListedTest] = ()
    not_selected: Sequence[ListedTest] = ()
    not_applicable: Sequence[ListedTest] = ()
    waived: Sequence[ListedTest] = ()
    unprovable: Omitted[Sequence[ListedTest] | None] = None
    """Selected tests that are not proven because the site lacks redundancy."""
    not_asked: Sequence[ListedTest] = ()
    """Readiness tests that weren't selected."""
    scenarios: Mapping[str, str] = field(default_factory=dict)
    """Each listed test's id without its target → what its mark ``scenario`` names."""
    without_turn: Omitted[Sequence[Finding]] = ()
    """Why some nodes weren't chosen for tests."""
    bonded_nodes: Omitted[Sequence[str] | None] = None
    """The nodes on which a guests' network may go over a bond; None if the run didn't look."""
    without_bmc: Omitted[Sequence[str]] = ()
    """The nodes for which the inventory names no BMC."""
    objectives: Mapping[str, Any] = field(default_factory=dict)
    guests: Omitted[Mapping[str, Any] | None] = None
    """The cluster's guests, if the inventory selects them by rules."""
    guests_before: Omitted[Mapping[str, Any] | None] = None
    """The same of the last run that injected a fault."""
    consent_guests: Omitted[Mapping[str, Any] | None] = None
    """The consent's begin (epoch s), and the guests for which each of its ids and names was given, if known."""
    levels: Omitted[Sequence[Any] | None] = None
    consent: Omitted[RecordedConsent | None] = None
    """Its fields are empty if the inventory has none. None means that it wasn't recorded."""
    approval: RecordedApproval | None = None
    campaign: Draw | None = None
    rules: Omitted[int | None] = None
    """The version of the rules for judging, which the journal adds itself."""


@model
class Readiness(Shape):
    """Whether the readiness checks pass again at the end of the run."""

    answer: str = ""
    saw: str = ""
    findings: Omitted[Sequence[Finding]] = ()


@model
class SnapshotLine(LineData):
    """The site as the run found it, or as it left it."""

    KIND = "snapshot"

    as_: str = ""
    """Either found or left."""
    site: Mapping[str, Any] = field(default_factory=dict)
    differences: Omitted[Sequence[str] | None] = None
    surroundings: Omitted[Sequence[str] | None] = None
    """Differences that a reboot or other people made."""
    ready: Omitted[Readiness | None] = None
    by_others: Omitted[Sequence[str] | None] = None
    """The rows of ``surroundings`` that other people made."""
    unwatched_ends: Omitted[Sequence[str] | None] = None
    """The guests whose process may have ended while no test or move was watching."""
    findings: Omitted[Sequence[Finding]] = ()
    """What the last comparison has found that no test has reported, and that healing doesn't repair."""


@model
class EarlierProof(Shape):
    """When and where a fault on a node or guest was proven."""

    fault: str = ""
    role: str = ""
    subject: str = ""
    at: str = ""
    run: str = ""
    test: Omitted[str | None] = None


@model
class UncountedRun(Shape):
    """An earlier run that doesn't count."""

    run: str = ""
    reason: str = ""


@model
class EarlierRuns(Shape):
    """What earlier runs proved."""

    runs: Sequence[Mapping[str, Any]] = ()
    proofs: Sequence[EarlierProof] = ()
    uncounted: Sequence[UncountedRun] = ()


@model
class Provable(Shape):
    """A fault that can be proven of these subjects, and of all the site's nodes or guests if ``of`` says so."""

    fault: str = ""
    role: str = ""
    of: str = ""
    subjects: Sequence[str] = ()


@model
class LastRestore(Shape):
    """A guest's last proven restore, with its duration; without ``at`` it never had one."""

    guest: str = ""
    at: str = ""
    run: str = ""
    seconds: float | None = None


@model
class HistoryLine(LineData):
    """What earlier runs proved, and what can be proven."""

    KIND = "history"

    earlier: EarlierRuns = field(default_factory=EarlierRuns)
    wanted: Sequence[Provable] = ()
    restores: Omitted[Sequence[LastRestore] | None] = None
    """Each guest that needs a backup, if the inventory asks for complete restores."""


@model
class GateCheck(Shape):
    """A readiness check with its answer."""

    id: str = ""
    title: str = ""
    answer: str = ""
    """Also not_there: the check needs Proxmox VE, which the site doesn't have."""
    saw: str = ""
    advice: str = ""
    short: Omitted[str] = ""
    findings: Omitted[Sequence[Finding]] = ()
    blocks: Omitted[bool] = False
    """Whether its answer refuses faults. An answer of yes never does."""


@model
class GateLine(LineData):
    """The readiness checks before the first fault."""

    KIND = "gate"

    checks: Sequence[GateCheck] = ()
    """Those that can refuse a fault."""
    others: Omitted[Sequence[GateCheck]] = ()
    """The other checks of the site's configuration. A run asks them once."""


@model
class Foreseen(Shape):
    """The plan's decision about a test, as the codes of its reasons. Without any, the test is granted."""

    id: str = ""
    refused: Omitted[Sequence[str]] = ()
    doubts: Omitted[Sequence[str]] = ()
    predicted: Omitted[Sequence[str]] = ()
    skipped: Omitted[Sequence[str]] = ()


@model
class PlanLine(LineData):
    """What a plan says about the destructive tests, right before the first of them."""

    KIND = "plan"

    tests: Sequence[Foreseen] = ()
    unfit_nodes: Omitted[Sequence[Finding]] = ()
    """Why the test of their loss can't run on some nodes. Each has its node as the subject."""


@model
class RunClose(LineData):
    """How the run ended."""

    KIND = "run.close"
    CONTROL = True

    exit_reason: str = ""
    not_run: Sequence[str] = ()
    waited: int | None = None
    """Nanoseconds spent waiting for the site; ``watched`` has those spent watching it on purpose."""
    watched: int | None = None
    why: Omitted[str] = ""
    unchecked: Omitted[Sequence[str] | None] = None
    """After a crash, the tests whose pass doesn't count, because a check that follows them never happened."""


@model
class Note(LineData):
    """A remark for people."""

    KIND = "note"
    CONTROL = True  # an undo must be on disk before its change

    text: str = ""
    requested: Omitted[Sequence[str] | None] = None
    """HA services that were asked to start, stop or disable."""
    repaired: Omitted[bool] = False
    """Whether the run repaired this itself. The verdict lists such repairs."""
    postponed: Omitted[bool] = False
    """Whether the time or the state of the site kept the test from its turn."""
    not_emptied: Omitted[str] = ""
    """The node that the run tried in vain to empty."""
    placed: Omitted[Mapping[str, str] | None] = None
    """Guest → the ``status@node`` in which other people have left it. Healing restores that."""
    wanted: Omitted[Mapping[str, str] | None] = None
    """Those of these guests whose HA state people have changed → that state; empty if they took it out of HA."""
    placed_at: Omitted[float | None] = None
    """When that was seen (epoch s)."""
    undo: Omitted[Mapping[str, str] | None] = None
    """How to undo a change that a test is about to make by a handle's method."""
    undone: Omitted[bool] = False
    """Whether every ``undo`` before this line is done, and the site is as found."""
    tolerated: Omitted[str] = ""
    """The error in spite of which the run went on. ``text`` says what followed from it."""
    unhealed: Omitted[bool] = False
    """Whether healing has failed outside a test, as at the end of the run. That makes the run dirty."""
    healed: Omitted[bool] = False
    """Whether a heal after the run has undone all that the run left."""


@model
class Standstill(LineData):
    """Our clock stood still for so many seconds ± ``error`` between two moments, and spoilt these tests and steps."""

    KIND = "standstill"

    low: int = 0
    high: int = NEVER
    seconds: float = 0.0
    error: float = 0.0
    tests: Sequence[str] = ()
