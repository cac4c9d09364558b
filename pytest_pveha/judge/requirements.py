"""The statements about a site, the tests that prove each of them, and a run's verdict on each.

The table names tests by their path below ``suites/``: a whole file, or one test in it. All of them must be accepted.
The worst verdict counts, and a test that was not in the run proves nothing. A question about each node or guest needs a
result for each, from this run or an earlier one.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import product
from typing import Any, Final, Protocol

from pytest_pveha.judge import recorded
from pytest_pveha.judge.caveats import content_checked
from pytest_pveha.judge.claims import LEFT_DOWN, ClaimVerdict
from pytest_pveha.judge.coverage import earlier_proofs
from pytest_pveha.judge.records import RunFacts, TestFacts, mapping, strings
from pytest_pveha.judge.rules import SINCE
from pytest_pveha.judge.slow_phase import BOOT, FENCING, FIELD, NONE, START, only_late
from pytest_pveha.record.rules import UNNUMBERED
from pytest_pveha.terms import verdicts
from pytest_pveha.terms.finding import Finding, in_words, some
from pytest_pveha.terms.left_out import COVERED, RULED_OUT
from pytest_pveha.terms.levels import Levels
from pytest_pveha.terms.pytest_ids import without_file, without_target
from pytest_pveha.terms.verdicts import END, GATE

NOT_PROVEN: Final = "not proven"
NOT_APPLICABLE: Final = "not applicable"
WARNING: Final = "warning"
"""The answer if all tests that apply are accepted, and one warns or the site's design rules one out."""
MEASURED_SINCE: Final = 5
"""The first version of the rules for judging in which a question about speed needs a measurement."""


@dataclass(frozen=True, slots=True)
class Core:
    """The part of a statement that the classic tests show. Reports state it if a run wasn't asked for the rest."""

    tests: tuple[str, ...]
    """Any of these shows it."""
    question: str = ""
    """A narrower statement, if the whole one would say more than these tests show."""


@dataclass(frozen=True, slots=True)
class Requirement:
    """A statement about the site, and the tests that prove it."""

    id: str
    question: str
    tests: tuple[str, ...]
    each: str = ""
    """``nodes`` or ``services`` if the question is about each node, or each guest under HA: the name of that part of
    the site as found."""
    of_each: tuple[str, ...] = ()
    """The tests that need a result for each of them."""
    shown_by: str = ""
    """A measure. If any accepted test of the run claims it of a node, that is a result for this node, too."""
    but: tuple[str, ...] = ()
    """Tests in those files that are about something else."""
    by_gate: bool = False
    """Whether the checks before the first fault and after the last count. If the gate asked all of the checks, it
    stands for the tests."""
    measured_by: tuple[str, ...] = ()
    """Measures of speed. A test that claims them proves nothing unless one of them has a value."""
    newer: bool = False
    """Whether released versions lacked its tests. A journal that lists none of them isn't asked this question."""
    added: tuple[str, ...] = ()
    """Those of its tests that released versions lacked. A journal that doesn't list one is answered without it."""
    not_about: tuple[str, ...] = ()
    """Phases of a recovery. A test that failed only because one of them made a guest late is a warning here, if
    another requirement is rejected for that."""
    needs_recovery: bool = False
    """Whether at least one guest must have recovered in its tests."""
    allows_limits: bool = True
    """Whether a test that the site's design rules out is only a warning. Otherwise the statement isn't proven."""
    optional: bool = False
    """Whether only sites to which one of its tests applies are asked."""
    core: Core | None = None


_FENCING = tuple(
    f"fencing/test_fence_paths.py::test_{name}" for name in ("every_node_reaches_every_bmc", "a_peer_cuts_the_power")
)
_GUESTS_OWN, _ANY_PHASE = (BOOT, NONE), (FENCING, START, BOOT, NONE)
_MAINS, _POWER_LOSS = "nodes/test_physical_power_cut.py", "nodes/test_power_loss.py"
_ONE_NODE = (f"{_POWER_LOSS}::test_power_loss_of_one_node",)
_PARTITIONS = (
    "quorum/test_partition.py::test_minority_stops_before_majority_starts",
    "quorum/test_partition.py::test_node_without_device_and_peer_stops",
    "quorum/test_partition.py::test_even_split_has_one_winner",
)
_IDLE = "nodes/test_idle_node.py"
_GUEST = "guests/test_each_guest.py::test_"
_EACH_GUEST = tuple(
    f"{_GUEST}{name}" for name in ("killed", "migrated_there_and_back", "relocated", "without_its_network")
)

REQUIREMENTS: Final = (
    Requirement(
        "ready",
        "Nothing in the configuration prevents a failover",
        (
            "readiness/test_readiness.py",
            "readiness/test_ceph_readiness.py",
            "readiness/test_bonds.py",
            "readiness/test_interlock.py",
            "stretched/test_layout.py",
        ),
        but=("readiness/test_readiness.py::test_no_watchdog_fired_by_itself",),
        by_gate=True,
    ),
    Requirement(
        "fence-paths",
        "Each node can fence every other node",
        _FENCING,
        each="nodes",
        of_each=_FENCING,
        allows_limits=False,
        core=Core(_FENCING[:1], "Each node reaches every other node's BMC"),
        not_about=_GUESTS_OWN,
    ),
    Requirement(
        "physical-power-cut",
        "The cluster survives a physical power cut",
        (_MAINS, "stretched/test_switch_loss.py::test_feed_loss"),
    ),
    Requirement(
        "restart-delay",
        "HA guests restart neither too late nor too early",
        (
            "nodes/test_power_loss.py",
            "nodes/test_hang.py",
            f"{_GUEST}in_its_turn_after_others",
            "quorum/test_partition.py::test_minority_stops_before_majority_starts",
        ),
        not_about=_GUESTS_OWN,
        needs_recovery=True,
        core=Core(_ONE_NODE),
    ),
    Requirement(
        "clean-failure",
        "Guests survive reboots, maintenance and rolling updates",
        ("nodes/test_clean_reboot.py", "nodes/test_maintenance.py", "upgrade/test_rolling.py"),
        core=Core(("nodes/test_clean_reboot.py::test_clean_reboot",), "Guests survive a clean reboot of their node"),
    ),
    Requirement(
        "hard-failure",
        "The cluster survives the sudden loss of a node",
        ("nodes/test_power_loss.py", "nodes/test_kernel_crash.py", "nodes/test_hang.py", _IDLE),
        added=(_IDLE,),
        core=Core(_ONE_NODE),
    ),
    Requirement(
        "second-failure",
        "The cluster survives a second failure during a recovery",
        ("combined/test_during_recovery.py",),
    ),
    Requirement(
        "network-loss",
        "The cluster survives the loss of a network",
        (
            "quorum/test_link_loss.py",
            "quorum/test_bond_member.py",
            "quorum/test_partition.py",
            "stretched/test_switch_loss.py::test_switch_loss",
            "stretched/test_switch_loss.py::test_switch_pulled",
            f"{_GUEST}without_its_network",
        ),
        core=Core(_PARTITIONS, "The cluster survives when a node is cut off from the others"),
    ),
    Requirement(
        "slow-network",
        "Corosync tolerates latency, packet loss and a full network",
        ("quorum/test_slow_network.py", "quorum/test_saturation.py"),
        newer=True,
    ),
    Requirement(
        "osd-failure",
        "Ceph survives the failure of an OSD, and performs while it rebuilds",
        ("storage/test_osd_failure.py",),
        measured_by=("load_slowdown", "rebuild_slowdown"),
        core=Core(("storage/test_osd_failure.py::test_killed_osd_comes_back",), "Ceph survives the failure of an OSD"),
    ),
    Requirement(
        "restore",
        "Backups restore completely and in time",
        ("backup/test_restore.py",),
        core=Core(
            ("backup/test_restore.py::test_restored_beside_itself",),
            "The tested backups restore completely and in time",
        ),
    ),
    Requirement(
        "standby",
        "The standby can take over the first site's guests",
        ("backup/test_standby.py",),
        newer=True,
        optional=True,
    ),
    Requirement(
        "failover-failback",
        "Guests fail over and back as their rules say",
        ("nodes/test_power_loss.py", "nodes/test_failback.py"),
        not_about=_ANY_PHASE,
        core=Core(("nodes/test_failback.py::test_failback",)),
        needs_recovery=True,
    ),
    Requirement(
        "quorum",
        "Only a majority of the votes keeps running",
        (
            "quorum/test_partition.py",
            "quorum/test_pair_cut.py",
            "quorum/test_quorum_loss.py",
        ),
        core=Core(_PARTITIONS, "After a partition, only the side with the majority keeps running"),
        not_about=_GUESTS_OWN,
    ),
    Requirement("quorum-device", "The quorum device works", ("quorum/test_qdevice_loss.py",)),
    Requirement(
        "watchdog",
        "Each node's watchdog resets it",
        ("nodes/test_watchdog.py",),
        each="nodes",
        of_each=("nodes/test_watchdog.py",),
        shown_by="starved_for",
        not_about=_GUESTS_OWN,
    ),
    Requirement(
        "shared-storage",
        "Guests survive a storage outage, the loss of a path or controller, or a failover to a replica",
        ("storage/test_shared_storage.py", "storage/test_replication_failover.py", "storage/test_replica_by_hand.py"),
        added=("storage/test_replica_by_hand.py",),
        core=Core(("storage/test_replication_failover.py",), "Guests survive a failover to their replicas"),
        not_about=(FENCING, *_GUESTS_OWN),
    ),
    Requirement(
        "ceph",
        "Ceph is large enough, and survives network failures",
        (
            "storage/test_ceph_host_loss.py",
            "storage/test_ceph_network.py",
            "storage/test_maintenance_plus_loss.py",
        ),
        measured_by=("write_stall",),
        core=Core(("storage/test_ceph_host_loss.py",), "Ceph survives the loss of a host"),
        not_about=(FENCING, *_GUESTS_OWN),
    ),
    Requirement(
        "stretched",
        "The cluster survives the loss of a room, its tiebreaker or the link between rooms",
        (
            "stretched/test_latency.py",
            "stretched/test_intersite_cut.py",
            "stretched/test_site_loss.py",
            "stretched/test_tiebreaker_loss.py",
            "stretched/test_tiebreaker_sees_one_side.py",
            "stretched/test_dr_procedure.py",
        ),
    ),
    Requirement(
        "each-guest",
        "Each HA guest survives a crash, a move and the loss of its network",
        _EACH_GUEST,
        each="services",
        of_each=_EACH_GUEST,
    ),
    Requirement(
        "fence-network",
        "The fencing network is separate from production",
        ("readiness/test_organisation.py::test_fencing_network_is_apart",),
    ),
    Requirement(
        "runbook", "A runbook exists, and the team knows it", ("readiness/test_organisation.py::test_runbook_is_known",)
    ),
    Requirement(
        "repeated",
        "The tests are repeated on schedule and after each update",
        ("readiness/test_organisation.py::test_repeated_after_updates_and_in_time",),
    ),
)


class Judged(Protocol):
    """A test with its verdict."""

    @property
    def id(self) -> str: ...
    @property
    def verdict(self) -> str: ...
    @property
    def reason(self) -> str: ...
    @property
    def findings(self) -> Sequence[Finding]: ...
    @property
    def means(self) -> Sequence[str]: ...
    @property
    def claims(self) -> Sequence[ClaimVerdict]: ...


@dataclass(frozen=True, slots=True)
class Answered:
    """A requirement with the run's verdict on it."""

    id: str
    question: str
    verdict: str
    reason: str
    tests: tuple[tuple[str, str], ...] = ()
    """Each of its tests that was in the run, with its verdict."""
    left_out: tuple[str, ...] = ()
    """The codes of the reasons why others of its tests weren't."""

    def to_json(self) -> dict[str, Any]:
        """Return the object in verdict.json."""
        return {
            "id": self.id,
            "question": self.question,
            "verdict": self.verdict,
            "reason": self.reason,
            "tests": [{"id": name, "verdict": verdict} for name, verdict in self.tests],
            "left_out": list(self.left_out),
        }


def answers(
    tests: Sequence[Judged], facts: RunFacts, table: Sequence[Requirement] = REQUIREMENTS
) -> tuple[Answered, ...]:
    """Return the verdict on every requirement of the table, by these tests alone."""
    left_out = {
        name: why
        for key in ("not_asked", "not_selected")
        for name, _, why in recorded.left_out(facts.opened, key)
        if why.code != COVERED.name
    }
    listed = [*left_out, *(test.id for test in tests)]
    asked = [one for one in table if not one.newer or any(is_named(*pair) for pair in product(one.tests, listed))]
    applying = [*left_out, *(test.id for test in tests if test.verdict != NOT_APPLICABLE)]
    asked = [one for one in asked if not one.optional or any(is_named(*pair) for pair in product(one.tests, applying))]
    asked = [_as_listed(requirement, listed) for requirement in asked]
    charged = {phase for requirement in asked for phase in _failed_by(requirement, tests)}
    asked = [replace(one, not_about=tuple(charged.intersection(one.not_about))) for one in asked]
    return tuple(_answer(_with_stand_in(requirement, tests), tests, facts, left_out) for requirement in asked)


@lru_cache(maxsize=1 << 16)
def is_named(path: str, test: str) -> bool:
    """Return whether a test's id belongs to that path below ``suites/``, wherever that folder is."""
    file, _, name = without_target(test).partition("::")
    wanted, _, only = path.partition("::")
    return f"/{file}".endswith(f"/suites/{wanted}") and only in ("", name)


def _as_listed(requirement: Requirement, listed: Sequence[str]) -> Requirement:
    unknown = [path for path in requirement.added if not any(is_named(path, test) for test in listed)]
    return replace(requirement, tests=tuple(path for path in requirement.tests if path not in unknown))


def _with_stand_in(requirement: Requirement, tests: Sequence[Judged]) -> Requirement:
    """Without BMCs the power loss cuts mains power itself. It then stands for the test that would repeat it."""
    if _MAINS not in requirement.tests or any(is_named(_MAINS, test.id) for test in tests):
        return requirement
    used = {means for test in tests if is_named(_POWER_LOSS, test.id) for means in test.means}
    if not used or not used <= {"pdu", "operator"}:
        return requirement
    return replace(requirement, tests=tuple(_POWER_LOSS if path == _MAINS else path for path in requirement.tests))


def _answer(
    requirement: Requirement,
    tests: Sequence[Judged],
    facts: RunFacts,
    left_out: Mapping[str, Finding],
) -> Answered:
    def belongs(name: str) -> bool:
        return not any(is_named(path, name) for path in requirement.but)

    judged = {test.id: test for path in requirement.tests for test in tests if is_named(path, test.id)}
    judged = {name: test for name, test in judged.items() if belongs(name)}
    left_out = {name: why for name, why in left_out.items() if belongs(name)}
    untold: list[Finding] = []
    if requirement.by_gate:
        judged |= {test.id: test for test in tests if test.id in (GATE, END)}
        if facts.other_checks:
            untold = recorded.untold(recorded.of_checks(facts.other_checks, Levels.from_json(facts.opened.levels)))
            requirement = replace(requirement, tests=())
    rows = tuple((test.id, test.verdict) for test in judged.values())
    limits = [finding for test in judged.values() for finding in test.findings if finding.code == RULED_OUT.name]
    applies = limits or any(test.verdict != NOT_APPLICABLE for test in judged.values())
    if judged and not applies and not _absent(requirement, rows):
        return Answered(requirement.id, requirement.question, NOT_APPLICABLE, next(iter(judged.values())).reason, rows)
    late = [test for test in judged.values() if _is_only_late(test, requirement)]
    failed = [test for test in judged.values() if _counts(test.verdict) and test not in late]
    findings = [
        *((test.verdict, f"{_short(test.id)}: {test.reason}") for test in failed),
        *((NOT_PROVEN, f"{_short(test.id)} is waived") for test in judged.values() if test.verdict == "waived"),
        *((NOT_PROVEN, finding.text) for finding in untold),
        *((NOT_PROVEN, why) for why in _unrecovered(requirement, judged)),
        *((NOT_PROVEN, _why_absent(path, left_out)) for path in _absent(requirement, rows)),
        *((NOT_PROVEN, f"{_short(name)}: {why}") for name, why in _missed(requirement, left_out, judged)),
        *((NOT_PROVEN, why) for why in _without_result(requirement, judged, tests, facts)),
        *((NOT_PROVEN, why) for why in _unmeasured(requirement, judged, facts)),
        *((NOT_PROVEN, why) for why in _unread(judged, facts)),
    ]
    if limits and not requirement.allows_limits and not findings:
        return Answered(requirement.id, requirement.question, NOT_PROVEN, in_words(limits), rows)
    if findings:
        worst = verdicts.worst(verdict for verdict, _ in findings)
        known = [limit.text for limit in limits if worst == NOT_PROVEN]
        reason = some([*known, *(reason for verdict, reason in findings if verdict == worst)])
        lacking = [
            why.code for name, why in left_out.items() if any(is_named(path, name) for path in requirement.tests)
        ]
        return Answered(requirement.id, requirement.question, worst, reason, rows, tuple(sorted(set(lacking))))
    if late:
        reason = f"its own checks passed, but a guest was late: {late[0].reason}"
        return Answered(requirement.id, requirement.question, WARNING, reason, rows)
    if warnings := [*limits, *(found for test in judged.values() for found in test.findings if not found.counts)]:
        return Answered(requirement.id, requirement.question, WARNING, in_words(warnings), rows)
    accepted = sum(test.verdict == "accepted" for test in judged.values())
    return Answered(
        requirement.id,
        requirement.question,
        "accepted",
        f"{accepted} test{'' if accepted == 1 else 's'} accepted, none worse",
        rows,
    )


def _failed_by(requirement: Requirement, tests: Sequence[Judged]) -> set[str]:
    """Return the slow phases for which this requirement is rejected."""
    own = [
        test
        for test in tests
        if test.verdict == "rejected" and any(is_named(path, test.id) for path in requirement.tests)
    ]
    found = [finding for test in own if not _is_only_late(test, requirement) for finding in test.findings]
    return {str(finding.fields[FIELD]) for finding in found if finding.counts and FIELD in finding.fields}


def _is_only_late(test: Judged, requirement: Requirement) -> bool:
    phases = only_late(test.findings)
    return bool(phases) and phases <= set(requirement.not_about)


def _counts(verdict: str) -> bool:
    return verdict not in ("accepted", NOT_APPLICABLE, "waived")


def _absent(requirement: Requirement, rows: Sequence[tuple[str, str]]) -> list[str]:
    """Return the paths in the table that have no test in the run."""
    return [path for path in requirement.tests if not any(is_named(path, name) for name, _ in rows)]


def _why_absent(path: str, left_out: Mapping[str, Finding]) -> str:
    why = next((why.text for name, why in left_out.items() if is_named(path, name)), "")
    return f"{path} was not part of this run{f': {why}' if why else ''}"


def _missed(
    requirement: Requirement, left_out: Mapping[str, Finding], ran: Mapping[str, Judged]
) -> Iterator[tuple[str, str]]:
    """Yield tests that were left out of the run though others of the same path ran, and why.

    If the path needs a result for each node or guest, ``_without_result`` names those that a test left out.
    """
    began = {without_target(name) for name in ran}
    for name, why in left_out.items():
        named = [path for path in requirement.tests if is_named(path, name)]
        if name in ran or not any(is_named(path, test) for path in named for test in ran):
            continue
        if without_target(name) not in began or not set(named) <= set(requirement.of_each):
            yield name, why.text


def _without_result(
    requirement: Requirement, ran: Mapping[str, Judged], tests: Sequence[Judged], facts: RunFacts
) -> Iterator[str]:
    """Yield, for each test that needs them, the nodes or guests without a result in this run or an earlier one.

    Journals under older rules are judged as before: only the guests of this run were looked for.
    """
    old = (facts.opened.rules or UNNUMBERED) < SINCE
    if not requirement.each or (old and requirement.each == "nodes"):
        return
    if not any(test.verdict == "accepted" for test in ran.values()):
        return
    everybody = set(mapping((facts.found or {}).get(requirement.each)))
    if not everybody:
        yield f"which {'nodes there are' if requirement.each == 'nodes' else 'guests HA has'} is not on record"
    earlier = earlier_proofs(facts)
    everybody -= {
        node
        for test in tests
        if test.verdict == "accepted" and test.id in facts.tests
        for claim in facts.tests[test.id].claims
        if claim.measure == requirement.shown_by
        for node in strings(claim.params.get("nodes"))
    }
    for path in requirement.of_each:
        here = [name for name in ran if is_named(path, name)]
        known = {subject for name in here if name in facts.tests for subject in _tried(facts.tests[name])}
        known |= {proof.cell.subject for proof in earlier if is_named(path, proof.test)}
        if here and (lacking := sorted(everybody - known)):
            yield f"{without_file(path)}: no result for {', '.join(lacking)}, in this run or an earlier one"


def _unmeasured(requirement: Requirement, ran: Mapping[str, Judged], facts: RunFacts) -> Iterator[str]:
    """Yield why accepted tests measured no speed. Journals under older rules are judged as before."""
    if not requirement.measured_by or (facts.opened.rules or UNNUMBERED) < MEASURED_SINCE:
        return
    for test in ran.values():
        claims = [claim for name in requirement.measured_by for claim in test.claims if claim.measure == name]
        if test.verdict == "accepted" and claims and all(claim.measured is None for claim in claims):
            yield f"{_short(test.id)} measured no writes while Ceph recovered: {in_words(claims[0].findings)}"


def _unrecovered(requirement: Requirement, ran: Mapping[str, Judged]) -> Iterator[str]:
    """Yield a reason if every guest stayed down until its node was back."""
    if not requirement.needs_recovery:
        return
    claims = [claim for test in ran.values() for claim in test.claims if claim.measure == "recovery_time"]
    waited = [claim.subject for claim in claims if any(found.code == LEFT_DOWN.name for found in claim.findings)]
    if waited and len(waited) == len(claims):
        yield f"no guest failed over: {', '.join(sorted(set(waited)))} stayed down, as consent.stay_down allows"


def _unread(ran: Mapping[str, Judged], facts: RunFacts) -> Iterator[str]:
    """Yield the accepted restores in which nothing read the copy's data."""
    for test in (facts.tests[name] for name in ran if name in facts.tests and ran[name].verdict == "accepted"):
        if any(claim.measure == "restore_time" for claim in test.claims) and not content_checked(test):
            yield f"{_short(test.id)} didn't check the restored content; set backup.restore.checksum_file"


def _tried(test: TestFacts) -> set[str]:
    """Return the nodes and guests that the test hit, or whose fence paths it tried."""
    hit = {subject for fault in test.faults if fault.before is not None and not fault.trial for subject in fault.of}
    return hit | ({path.peer for path in test.paths} & {path.bmc for path in test.paths})


def _short(test: str) -> str:
    """Return a test's id without what comes before ``suites/``."""
    return f"/{test}".rpartition("/suites/")[2].removeprefix("/")
