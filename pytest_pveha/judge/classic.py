"""The six classic tests: which parts of the scenarios show each, its main figure, and its result in the record."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from pytest_pveha.judge.caveats import IN_PART, Caveat, caveats_of, in_words
from pytest_pveha.judge.claims import BOOT_UNSEEN
from pytest_pveha.judge.stand_ins import is_own
from pytest_pveha.judge.stored_tests import Claim, JudgedTest
from pytest_pveha.terms import scenarios, verdicts

NOT_TESTED: Final = "not tested"
NOT_PROVEN: Final = "not proven"
NOT_APPLICABLE: Final = "not applicable"
WARNING: Final = "warning"
WITHOUT_ITS_FAULT: Final = (
    "a test of that scenario has passed without its fault; use the suites that pytest-pveha brings"
)

_MIGRATION: Final = "reboot/migration"
_REBUILD: Final = "osd-failure/rebuild-starts"
_OF_A_REBUILD: Final = ("rebuilt", "rebuild_time", "estimated_rebuild_time")
"""The measures that aren't proven if Ceph had nothing to copy."""
_WITHOUT_DEVICE: Final = "network-loss/without-device"
"""It applies wherever the even split does. Released versions don't have it."""


@dataclass(frozen=True, slots=True)
class Classic:
    """One of the six classic tests, and the parts of ``terms.scenarios`` that show it."""

    id: str
    name: str
    parts: tuple[str, ...]
    """Any of these shows it. The preset ``quick`` takes the first that applies to the site."""
    measures: tuple[str, ...]
    """The main figure is the first of these that was measured. Its claim has the objective."""
    related: tuple[str, ...] = ()
    """Parts with the same kind of fault. They can fail it, but can't show it."""
    companions: tuple[str, ...] = ()
    """The related parts that the preset has too, because the result has a caveat without them."""

    def is_shown_by(self, scenario: str) -> bool:
        return scenario in self.parts

    def ran_among(self, tests: Iterable[JudgedTest]) -> list[JudgedTest]:
        """Return those of the tests that show it or are related to it, and that have a result."""
        return [test for test in _named((*self.parts, *self.related), tests) if _was_judged(test)]

    def worst_figure(self, tests: Sequence[JudgedTest]) -> Claim | None:
        """Return the worst figure of its main measure in these tests."""
        return _worst_like(_main_claim(self, _named(self.parts, tests)), tests)

    def is_in_preset(self, scenario: str) -> bool:
        return scenario in (*self.parts, *self.companions)


POWER_CUT: Final = Classic("power-cut", "Power cut", (scenarios.POWER_LOSS,), ("recovery_time",), ("power-cut/mains",))
CLASSICS: Final = (
    Classic(
        "reboot",
        "Clean reboot and migration",
        ("reboot/clean",),
        ("downtime", "time_after_return"),
        related=(_MIGRATION,),
        companions=(_MIGRATION,),
    ),
    POWER_CUT,
    Classic(
        "network-loss",
        "Network loss",
        ("network-loss/minority", _WITHOUT_DEVICE, "network-loss/even-split"),
        ("recovery_time", "both_quorate"),
        related=("network-loss/other-cut", "network-loss/link", "network-loss/bond"),
    ),
    Classic(
        "osd-failure",
        "Ceph OSD failure",
        ("osd-failure/killed",),
        ("write_stall", "unserved"),
        related=(_REBUILD, "osd-failure/rebuilt"),
        companions=(_REBUILD,),
    ),
    Classic(
        "restore", "Restore from backup", (scenarios.RESTORE,), ("restore_time",), ("restore/live", "restore/tier")
    ),
    Classic("failback", "Failover and failback", (scenarios.FAILBACK,), ("recovery_time",)),
)


def classic_of(scenario: str) -> Classic | None:
    """Return the classic test that a test with this mark is meant to show."""
    return next((classic for classic in CLASSICS if classic.is_shown_by(scenario)), None)


def lacks_its_fault(test: JudgedTest, faults: Collection[str]) -> bool:
    """Return whether the test is marked as a part of a classic test, and that part's fault isn't among these.

    One of our companions may pass without a fault, if it finds nothing to do. Its claims then say so.
    """
    shows = classic_of(test.scenario) is not None
    accompanies = is_own(test.id) and any(test.scenario in classic.companions for classic in CLASSICS)
    return (shows or accompanies) and set(scenarios.PARTS[test.scenario].faults).isdisjoint(faults)


@dataclass(frozen=True, slots=True)
class ClassicOutcome:
    """The result of a classic test. Tests and claims are the caller's own objects."""

    classic: Classic
    verdict: str
    """The worst verdict of its tests; else ``waived``, ``not applicable`` or ``not tested``."""
    tests: tuple[JudgedTest, ...] = ()
    """The tests that count, the worst first."""
    claim: Claim | None = None
    """The claim of its own tests that came nearest to its objective, or missed it by most."""
    note: str = ""
    """Why it isn't accepted, or else its caveats, in words."""
    caveats: tuple[Caveat, ...] = ()

    @property
    def worst(self) -> Claim | None:
        """The figure that people read: the worst of that measure in all tests of the row, also in related ones."""
        return _worst_like(self.claim, self.tests)

    @property
    def felt(self) -> Claim | None:
        """The longest downtime of a guest in the claims of the main figure's measure; see ``Claim.felt``."""
        if self.claim is None:
            return None
        downtimes = [claim.felt for claim in _claims_of(self.tests, self.claim.measure)]
        return max(filter(None, downtimes), key=lambda downtime: downtime.low or 0.0, default=None)

    @property
    def unseen_guest(self) -> str:
        """The main figure's guest, if only its process was seen to return."""
        subject = self.claim.subject if self.claim else ""
        for test in self.tests:
            for finding in test.findings:
                if finding.code == BOOT_UNSEEN.name and finding.subject == subject:
                    return subject
        return ""

    @property
    def shown(self) -> str:
        """What the record stores. It is "accepted" only if nothing was left out, and the figure met its objective."""
        if self.verdict != "accepted":
            return self.verdict
        if self.claim is not None and self.claim.verdict != "accepted":
            return WARNING
        return IN_PART if self.caveats else self.verdict


def _worst_like(main: Claim | None, tests: Sequence[JudgedTest]) -> Claim | None:
    """Return the worst of that claim, and of the tests' claims of the same measure."""
    if main is None:
        return None
    claims = [main, *_claims_of(tests, main.measure)]
    return max((claim for claim in claims if claim.verdict != NOT_PROVEN), key=_badness)


def _badness(claim: Claim) -> tuple[int, float]:
    """Return a sort key for claims, the worst last: by verdict, then by the size of the miss, or else by the value."""
    rank, past_objective = claim.strain
    if claim.verdict != "accepted" or claim.high is None:
        return rank, past_objective
    return rank, claim.high


def _claims_of(tests: Iterable[JudgedTest], measure: str) -> list[Claim]:
    """Return the tests' claims of that measure."""
    claims = []
    for test in tests:
        claims += test.claims_of(measure)
    return claims


def results(tests: Iterable[JudgedTest]) -> tuple[ClassicOutcome, ...]:
    """Return the six results by these tests, which may be of several runs and any version."""
    given = list(tests)
    return tuple(_result(classic, given) for classic in CLASSICS)


def _result(classic: Classic, tests: Sequence[JudgedTest]) -> ClassicOutcome:
    """Return the worst result of the classic test's own and related tests. Related ones alone can only fail it.

    The main tests are those of its own that count. If none counts, related tests that passed are left out.
    """
    own_tests = _named(classic.parts, tests)
    main_tests = _main_tests(classic, own_tests)
    related = [test for test in _named(classic.related, tests) if test not in own_tests and _was_judged(test)]
    # the forecast for the production guests is about a power cut too
    if classic.id == "power-cut":
        related += [test for test in tests if test.id == verdicts.COME_BACK]
    if not main_tests:
        related = [test for test in related if not test.is_accepted]

    # ``_about_its_fault`` is the test's verdict, but inconclusive if it met a dirty site before its fault
    counted = sorted([*main_tests, *related], key=lambda test: verdicts.WORST_FIRST.index(_about_its_fault(test)))
    if not counted:
        return _left_out(classic, own_tests)
    worst = counted[0]
    if worst.is_accepted:
        caveats = _caveats(classic, counted, own_tests)
        note = in_words(caveats)
    else:
        caveats = ()
        note = worst.reason
    claim = _main_claim(classic, main_tests)
    return ClassicOutcome(classic, _about_its_fault(worst), tuple(counted), claim, note, caveats)


def _about_its_fault(test: JudgedTest) -> str:
    """Return the test's verdict. One that met a dirty site before its fault hasn't failed."""
    return "inconclusive" if test.without_fault else test.verdict


def _main_tests(classic: Classic, own: Sequence[JudgedTest]) -> list[JudgedTest]:
    """Return the tests that show the classic test. If one of its alternatives ran, the others are left out."""
    judged = [test for test in own if _was_judged(test)]
    parts_that_ran = [part for part in classic.parts if _named([part], judged)]
    candidates = _named(parts_that_ran or classic.parts, own)
    return [test for test in candidates if test.counts]


def _left_out(classic: Classic, own: Sequence[JudgedTest]) -> ClassicOutcome:
    """Return the result of a classic test of which no test counts: waived, not applicable, or else not tested."""
    if waived := [test for test in own if test.verdict == "waived"]:
        return ClassicOutcome(classic, "waived", note=waived[0].reason)
    # not applicable only if the run says so of each alternative test; released versions lack ``_WITHOUT_DEVICE``
    if all(_named([part], own) for part in classic.parts if part != _WITHOUT_DEVICE):
        return ClassicOutcome(classic, NOT_APPLICABLE, note=own[0].reason)
    return ClassicOutcome(classic, NOT_TESTED)


def _caveats(classic: Classic, counted: Sequence[JudgedTest], own_tests: Sequence[JudgedTest]) -> tuple[Caveat, ...]:
    """Return what an accepted classic test didn't prove; empty if it proved all that its name suggests.

    The reboot also needs its test of migrations, and the OSD failure a rebuild that was seen.
    """
    if any(test.verdict == "waived" for test in own_tests):
        return (Caveat.PARTLY_WAIVED,)
    if _MIGRATION in classic.related and not _named([_MIGRATION], counted):
        return (Caveat.NO_MIGRATION,)
    of_first_test = next(filter(None, map(caveats_of, counted)), ())
    if _REBUILD in classic.companions and not any(_saw_a_rebuild(test) for test in counted):
        return (*of_first_test, Caveat.NO_REBUILD)
    return of_first_test


def _saw_a_rebuild(test: JudgedTest) -> bool:
    return any(claim.verdict != NOT_PROVEN for claim in test.claims_of(*_OF_A_REBUILD))


def _main_claim(classic: Classic, tests: Sequence[JudgedTest]) -> Claim | None:
    """Return the claim under the most strain, of the first of the classic test's measures that was measured."""
    for measure in classic.measures:
        measured = [claim for claim in _claims_of(tests, measure) if claim.verdict != NOT_PROVEN]
        if measured:
            return max(measured, key=lambda claim: claim.strain)
    return None


def _named(parts: Sequence[str], tests: Iterable[JudgedTest]) -> list[JudgedTest]:
    """Return the tests that are marked as one of these parts."""
    return [test for test in tests if test.scenario in parts]


def _was_judged(test: JudgedTest) -> bool:
    return test.verdict not in (NOT_PROVEN, *verdicts.UNCOUNTED)
