"""The statements about a site, the tests that prove each of them, and a run's verdict on each.

The table names tests by their path below ``suites/``: a whole file, or one test in it. All of them must be accepted.
The worst verdict counts, and a test that was not in the run proves nothing. A question about each node or guest needs a
result for each, from this run or an earlier one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import chain, product
from typing import Final

from pytest_pveha.judge import recorded
from pytest_pveha.judge.caveats import content_checked
from pytest_pveha.judge.claims import LEFT_DOWN
from pytest_pveha.judge.coverage import earlier_proofs
from pytest_pveha.judge.records import RunFacts, TestFacts, mapping, strings
from pytest_pveha.judge.rules import SINCE
from pytest_pveha.judge.slow_phase import BOOT, FENCING, FIELD, NONE, START, only_late
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import JudgedStatement, ListedResult
from pytest_pveha.logbook.rules import UNNUMBERED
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
_GUESTS_OWN = (BOOT, NONE)
_ANY_PHASE = (FENCING, START, BOOT, NONE)
_MAINS = "nodes/test_physical_power_cut.py"
_POWER_LOSS = "nodes/test_power_loss.py"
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
        "Ceph survives the failure of an OSD, and serves writes while it rebuilds",
        ("storage/test_osd_failure.py",),
        measured_by=("load_slowdown", "rebuild_slowdown"),
        core=Core(("storage/test_osd_failure.py::test_killed_osd_comes_back",), "Ceph survives the failure of an OSD"),
    ),
    Requirement(
        "restore",
        "Backups restore completely",
        ("backup/test_restore.py",),
        core=Core(
            ("backup/test_restore.py::test_restored_beside_itself",),
            "The tested backups restore completely",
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


def answers(
    tests: Sequence[JudgedTest], facts: RunFacts, table: Sequence[Requirement] = REQUIREMENTS
) -> tuple[JudgedStatement, ...]:
    """Return the verdict on every requirement of the table, by these tests alone.

    A requirement's ``not_about`` names the phases of a recovery, such as the boot, whose slowness it may excuse.
    """
    left_out = _left_out(facts)
    requirements = _applicable_requirements(table, tests, left_out)
    rejected_phases: set[str] = set()
    for requirement in requirements:
        rejected_phases |= _phases_that_failed(requirement, tests)

    answered = []
    for requirement in requirements:
        # it does so only if another requirement is rejected for that phase, so that the failure still shows
        excusing = replace(requirement, not_about=tuple(rejected_phases.intersection(requirement.not_about)))
        answered.append(_RequirementInRun(_with_stand_in(excusing, tests), tests, facts, left_out).answer())
    return tuple(answered)


def _left_out(facts: RunFacts) -> dict[str, Finding]:
    """Return why each test wasn't in the run, except for tests that others cover."""
    reasons = {}
    for key in ("not_asked", "not_selected"):
        for name, _, why in recorded.left_out(facts.opened, key):
            if why.code != COVERED.name:
                reasons[name] = why
    return reasons


def _applicable_requirements(
    table: Sequence[Requirement], tests: Sequence[JudgedTest], left_out: Collection[str]
) -> list[Requirement]:
    """Return the requirements that apply to this run, without tests that the run's version didn't have yet.

    A newer one applies only if the run lists one of its tests, and an optional one only if such a test fits the site.
    """
    listed_ids = [*left_out, *(test.id for test in tests)]
    fitting_ids = [*left_out, *(test.id for test in tests if test.verdict != NOT_APPLICABLE)]
    requirements = []
    for requirement in table:
        if requirement.newer and not any(_has_test(path, listed_ids) for path in requirement.tests):
            continue
        if requirement.optional and not any(_has_test(path, fitting_ids) for path in requirement.tests):
            continue
        requirements.append(_without_later_tests(requirement, listed_ids))
    return requirements


def _without_later_tests(requirement: Requirement, listed: Sequence[str]) -> Requirement:
    """Return the requirement without the tests that a later version added, and that the run therefore doesn't list."""
    later = [path for path in requirement.added if not _has_test(path, listed)]
    return replace(requirement, tests=tuple(path for path in requirement.tests if path not in later))


@lru_cache(maxsize=1 << 16)
def is_named(path: str, test: str) -> bool:
    """Return whether a test's id belongs to that path below ``suites/``, wherever that folder is."""
    file, _, name = without_target(test).partition("::")
    wanted, _, only = path.partition("::")
    return f"/{file}".endswith(f"/suites/{wanted}") and only in ("", name)


def _has_test(path: str, tests: Iterable[str]) -> bool:
    """Return whether one of these test ids belongs to the path."""
    return any(is_named(path, test) for test in tests)


def _is_among(paths: Iterable[str], test: str) -> bool:
    """Return whether the test id belongs to one of these paths."""
    return any(is_named(path, test) for path in paths)


def _with_stand_in(requirement: Requirement, tests: Sequence[JudgedTest]) -> Requirement:
    """Let the power-loss tests stand for the physical power cut, if they cut the mains by a PDU or an operator.

    A site without BMCs does so, and then leaves out the test that would repeat it.
    """
    if _MAINS not in requirement.tests or any(is_named(_MAINS, test.id) for test in tests):
        return requirement
    means: set[str] = set()
    for test in tests:
        if is_named(_POWER_LOSS, test.id):
            means.update(test.means)
    if not means or not means <= {"pdu", "operator"}:  # any other means, such as a BMC, leaves the mains on
        return requirement
    return replace(requirement, tests=tuple(_POWER_LOSS if path == _MAINS else path for path in requirement.tests))


class _RequirementInRun:
    """The tests of one requirement in one run, and the verdict that they give."""

    def __init__(
        self, requirement: Requirement, tests: Sequence[JudgedTest], facts: RunFacts, left_out: Mapping[str, Finding]
    ) -> None:
        """Pick the requirement's own tests. ``left_out`` says by test id why a test wasn't in the run."""
        self._requirement = requirement
        self._all_tests = tests
        self._facts = facts
        self._rules = facts.opened.rules or UNNUMBERED  # the version of the rules for judging
        # ``but`` names the tests in the requirement's files that are about something else
        self._left_out = {name: why for name, why in left_out.items() if not _is_among(requirement.but, name)}
        self._ran = _own_tests(requirement, tests)  # by test id
        # a gate that has also asked the checks that refuse no fault stands for the readiness tests
        self._gate_stands_in = requirement.by_gate and bool(facts.other_checks)
        self._paths = () if self._gate_stands_in else requirement.tests
        """The paths that need a test in this run."""

    def answer(self) -> JudgedStatement:
        """Return the verdict: the worst objection if there is one, else a warning if there is one, else accepted."""
        tests = list(self._ran.values())
        findings = list(chain.from_iterable(test.findings for test in tests))
        # the site's design rules these tests out
        ruled_out = [finding for finding in findings if finding.code == RULED_OUT.name]
        none_applies = {test.verdict for test in tests} == {NOT_APPLICABLE}
        if none_applies and not ruled_out and not self._absent_paths():
            return self._answered(NOT_APPLICABLE, tests[0].reason)

        if objections := self._objections():
            return self._not_accepted(objections, ruled_out)
        if ruled_out and not self._requirement.allows_limits:
            return self._answered(NOT_PROVEN, in_words(ruled_out))
        advice = [finding for finding in findings if not finding.counts]
        return self._without_objection(tests, ruled_out + advice)

    def _without_objection(self, tests: Sequence[JudgedTest], warnings: Sequence[Finding]) -> JudgedStatement:
        """Return "warning" if a guest was late in one of the tests or there are ``warnings``, and else "accepted"."""
        for test in tests:
            if _is_only_late(test, self._requirement):
                return self._answered(WARNING, f"its own checks passed, but a guest was late: {test.reason}")
        if warnings:
            return self._answered(WARNING, in_words(warnings))
        accepted = sum(test.verdict == "accepted" for test in tests)
        return self._answered("accepted", f"{accepted} test{'' if accepted == 1 else 's'} accepted, none worse")

    def _answered(self, verdict: str, reason: str) -> JudgedStatement:
        rows = tuple(ListedResult(test.id, test.verdict) for test in self._ran.values())
        return JudgedStatement(self._requirement.id, self._requirement.question, verdict, reason, rows)

    def _not_accepted(self, objections: Sequence[tuple[str, str]], ruled_out: Sequence[Finding]) -> JudgedStatement:
        """Return the worst verdict of the objections, with its reasons and the codes of the tests left out."""
        worst = verdicts.worst(verdict for verdict, _ in objections)
        reasons = [limit.text for limit in ruled_out] if worst == NOT_PROVEN else []
        reasons += [reason for verdict, reason in objections if verdict == worst]
        codes = {why.code for name, why in self._left_out.items() if _is_among(self._paths, name)}
        return replace(self._answered(worst, some(reasons)), left_out=tuple(sorted(codes)))

    def _objections(self) -> list[tuple[str, str]]:
        """Return a verdict and a reason for each test that didn't pass, and for each gap in the proof."""
        objections = []
        for test in self._ran.values():
            has_failed = test.verdict not in ("accepted", NOT_APPLICABLE, "waived")
            if has_failed and not _is_only_late(test, self._requirement):
                objections.append((test.verdict, f"{_short(test.id)}: {test.reason}"))
        return objections + [(NOT_PROVEN, reason) for reason in self._gaps()]

    def _gaps(self) -> Iterator[str]:
        """Yield each reason why the requirement isn't proven, even if all tests that ran have passed."""
        for test in self._ran.values():
            if test.verdict == "waived":
                yield f"{_short(test.id)} is waived"
        if self._gate_stands_in:
            findings = recorded.of_checks(self._facts.other_checks, Levels.from_json(self._facts.opened.levels))
            for finding in recorded.untold(findings):
                yield finding.text
        yield from self._without_failover()
        for path in self._absent_paths():
            yield self._why_absent(path)
        yield from self._left_out_beside_others()
        yield from self._without_result()
        yield from self._without_speed()
        yield from self._without_content_check()

    def _absent_paths(self) -> list[str]:
        """Return the paths that have no test in the run."""
        return [path for path in self._paths if not _has_test(path, self._ran)]

    def _why_absent(self, path: str) -> str:
        why = next((why.text for name, why in self._left_out.items() if is_named(path, name)), "")
        sentence = f"{path} was not part of this run"
        return f"{sentence}: {why}" if why else sentence

    def _left_out_beside_others(self) -> Iterator[str]:
        """Yield a sentence for each test that was left out, although another test of the same file or name ran.

        A test gets none here if it ran for other targets and needs a result for each node or guest (``of_each``).
        ``_without_result`` then names the targets that it lacks.
        """
        ran_for_some_target = {without_target(name) for name in self._ran}
        for name, why in self._left_out.items():
            matching_paths = {path for path in self._paths if is_named(path, name)}
            if name in self._ran or not any(_has_test(path, self._ran) for path in matching_paths):
                continue
            only_lacks_a_target = without_target(name) in ran_for_some_target and matching_paths <= set(
                self._requirement.of_each
            )
            if not only_lacks_a_target:
                yield f"{_short(name)}: {why.text}"

    def _without_result(self) -> Iterator[str]:
        """Yield a sentence for each test that lacks a result for some nodes or guests, in this run and earlier ones.

        This applies only to a requirement about ``each`` of the "nodes" or HA's "services", and only once a test has
        passed. Rules before version ``SINCE`` didn't ask for each node.
        """
        each = self._requirement.each
        if not each or (each == "nodes" and self._rules < SINCE):
            return
        if not any(test.verdict == "accepted" for test in self._ran.values()):
            return
        subjects = set(mapping((self._facts.found or {}).get(each)))
        if not subjects:
            yield f"which {'nodes there are' if each == 'nodes' else 'guests HA has'} is not on record"
        subjects -= self._nodes_shown_by_measure()
        for path in self._requirement.of_each:
            if not _has_test(path, self._ran):
                continue
            if lacking := sorted(subjects - self._with_result(path)):
                yield f"{without_file(path)}: no result for {', '.join(lacking)}, in this run or an earlier one"

    def _nodes_shown_by_measure(self) -> set[str]:
        """Return the nodes that need no test of this requirement, because another accepted test has shown the same.

        That test claims the measure that ``shown_by`` names, such as the time until a node's watchdog reset it.
        """
        nodes = set()
        for record in self._accepted_records(self._all_tests):
            for claim in record.claims:
                if claim.measure == self._requirement.shown_by:
                    nodes.update(strings(claim.params.get("nodes")))
        return nodes

    def _with_result(self, path: str) -> set[str]:
        """Return the nodes and guests that the path's tests have tried in this run, or proven in an earlier one."""
        subjects = {proof.cell.subject for proof in earlier_proofs(self._facts) if is_named(path, proof.test)}
        for name in self._ran:
            if is_named(path, name) and name in self._facts.tests:
                subjects |= _tried(self._facts.tests[name])
        return subjects

    def _without_speed(self) -> Iterator[str]:
        """Yield a sentence for each accepted test that claims a speed but measured none. Older rules allowed that."""
        if self._rules < MEASURED_SINCE:
            return
        for test in self._ran.values():
            claims = []
            for measure in self._requirement.measured_by:
                claims += [claim for claim in test.claims if claim.measure == measure]
            if test.verdict == "accepted" and claims and all(claim.low is None for claim in claims):
                yield f"{_short(test.id)} measured no writes while Ceph recovered: {in_words(claims[0].findings)}"

    def _without_failover(self) -> Iterator[str]:
        """Yield a reason if the requirement needs a recovery, and every guest stayed down until its node was back."""
        if not self._requirement.needs_recovery:
            return
        stayed_down = set()
        for claim in chain.from_iterable(test.claims for test in self._ran.values()):
            if claim.measure != "recovery_time":
                continue
            if not any(finding.code == LEFT_DOWN.name for finding in claim.findings):
                return
            stayed_down.add(claim.subject)
        if stayed_down:
            yield f"no guest failed over: {', '.join(sorted(stayed_down))} stayed down, as consent.stay_down allows"

    def _without_content_check(self) -> Iterator[str]:
        """Yield the accepted restores in which nothing read the copy's data."""
        for record in self._accepted_records(self._ran.values()):
            if any(claim.measure == "restore_time" for claim in record.claims) and not content_checked(record):
                yield f"{_short(record.id)} didn't check the restored content; set backup.restore.checksum_file"

    def _accepted_records(self, tests: Iterable[JudgedTest]) -> list[TestFacts]:
        """Return the journal's records of those of these tests that are accepted."""
        records = self._facts.tests
        return [records[test.id] for test in tests if test.verdict == "accepted" and test.id in records]


def _own_tests(requirement: Requirement, tests: Sequence[JudgedTest]) -> dict[str, JudgedTest]:
    """Return the run's tests that belong to the requirement by their ids, in the order of its paths."""
    own = {}
    for path, test in product(requirement.tests, tests):
        if is_named(path, test.id) and not _is_among(requirement.but, test.id):
            own[test.id] = test
    if requirement.by_gate:
        own |= {test.id: test for test in tests if test.id in (GATE, END)}
    return own


def _phases_that_failed(requirement: Requirement, tests: Sequence[JudgedTest]) -> set[str]:
    """Return the slow phases, such as fencing or boot, that made a guest late in this requirement's rejected tests."""
    phases = set()
    for test in tests:
        if test.verdict != "rejected" or not _is_among(requirement.tests, test.id) or _is_only_late(test, requirement):
            continue
        for finding in test.findings:
            if finding.counts and FIELD in finding.fields:
                phases.add(str(finding.fields[FIELD]))
    return phases


def _is_only_late(test: JudgedTest, requirement: Requirement) -> bool:
    """Return whether the test failed only because of slow phases that the requirement isn't about."""
    phases = only_late(test.findings)
    return bool(phases) and phases <= set(requirement.not_about)


def _tried(test: TestFacts) -> set[str]:
    """Return the nodes and guests that the test hit, or whose fence paths it tried."""
    peers_with_bmc = {path.peer for path in test.paths} & {path.bmc for path in test.paths}
    return peers_with_bmc.union(*(fault.of for fault in test.injected_faults()))


def _short(test: str) -> str:
    """Return a test's id without what comes before ``suites/``."""
    return f"/{test}".rpartition("/suites/")[2].removeprefix("/")
