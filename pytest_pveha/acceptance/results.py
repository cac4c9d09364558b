"""Decides which result of each test counts: the newest one, and each rejection that no later run has answered."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date
from functools import cached_property
from typing import Any, Final

from pytest_pveha.acceptance.come_back import has_no_objection
from pytest_pveha.acceptance.sources import LISTS, SourceRun
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.outages import TIMES_AWAY
from pytest_pveha.judge.records import dicts, mapping, text
from pytest_pveha.judge.requirements import is_named
from pytest_pveha.results.history import plain
from pytest_pveha.results.report.words import cause, role
from pytest_pveha.run.selection.needs import outdated_reasons
from pytest_pveha.run.selection.waivers import PACKAGE, waives
from pytest_pveha.terms.left_out import NOT_CONTINUED, NOT_DUE, RULED_OUT, UNPROVABLE
from pytest_pveha.terms.verdicts import ALERTS, COME_BACK, END, UNCOUNTED

FAILED: Final = ("dirty", "rejected")


@dataclass(frozen=True, eq=False)
class ResultInRun:
    """A test in one run."""

    run: SourceRun
    test: Mapping[str, Any]
    """Its object in verdict.json."""

    @cached_property
    def id(self) -> str:
        return same_id(self.test["id"])

    @property
    def verdict(self) -> str:
        return str(self.test["verdict"])

    @property
    def reason(self) -> str:
        """Why it wasn't accepted; empty if it was."""
        if self.verdict == "accepted":
            return ""
        found = cause(self.test)
        return str(found["headline"] if found else self.test["reason"])

    @property
    def targets(self) -> set[str]:
        return set(self.run.targets.get(self.test["id"], ()))

    @property
    def on_test_guests(self) -> bool:
        """Whether test guests stood in for production. The restore of a production guest needs none."""
        return self.run.spared and bool(self.targets) and self.targets.isdisjoint(self.run.production)

    def timed(self, verdict: str) -> set[str]:
        """Return the guests whose downtime has this verdict."""
        claims = self.test["claims"]
        return {one["subject"] for one in claims if one["measure"] in TIMES_AWAY and one["verdict"] == verdict}

    @property
    def harmed(self) -> set[str]:
        """The production guests that its failures name."""
        claims = [one for one in self.test["claims"] if one["verdict"] == "rejected"]
        findings = [one for one in self.test["findings"] if one["level"] == "fail"]
        return {one["subject"] for one in (*claims, *findings)} & self.run.production


@dataclass(slots=True)
class SiteResults:
    """All tests of a site."""

    counted: dict[ResultInRun, str] = field(default_factory=dict)
    """Each with a remark if it counts although there is a newer one."""
    earlier: dict[ResultInRun, str] = field(default_factory=dict)
    """Rejections that no longer count, each with the reason."""
    left_out: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    """Tests that are waived or don't apply, as in verdict.json."""
    never: dict[str, str] = field(default_factory=dict)
    """Test without any result → why it didn't run."""
    removed: list[ResultInRun] = field(default_factory=list)
    """Unclear results of own tests that no longer exist."""
    selected: set[str] = field(default_factory=set)
    """The tests that a run has set out to do."""

    def why_never(self, path: str) -> str:
        """Return why that test has no result: what stopped it if a run selected it, or else why none did."""
        names = [name for name in self.never if is_named(path, name)]
        stopped = [name for name in names if name in self.selected]
        return next((self.never[name] for name in stopped or names), "")


def same_id(test: str) -> str:
    """Return the id that a test has in a clone, in an installation and in a campaign alike."""
    return plain(test).removeprefix(PACKAGE)


def function(test: str) -> str:
    return test.partition("[")[0]


def results_of(run: SourceRun) -> list[ResultInRun]:
    return [ResultInRun(run, {"findings": [], **test}) for test in dicts(run.verdict.get("tests"))]


def standing(runs: Sequence[SourceRun], inventory: InventoryFile, today: date) -> SiteResults:
    """Sort the results of these runs, which are given oldest first."""
    runs = [run for run in runs if not run.watched]
    results, excused, absent = _gather(runs)
    outdated = outdated_reasons(inventory)
    for name in [name for name, why in excused.items() if why in outdated]:
        absent[name] = f"at the last run, {excused.pop(name)}"
    families: dict[str, list[ResultInRun]] = {}
    for name, own in results.items():
        families.setdefault(function(name), []).extend(own)
    promised = {guest.id for guest in inventory.model.ha_guests}
    present = {*inventory.model.nodes, *(guest.id for guest in inventory.model.guests)}
    gone = {name for run in runs for name in (*run.nodes, *run.production)} - present
    if (standby := inventory.model.standby) is not None:  # the role of its tests is a tier
        gone |= {role(name) for name in {*results, *absent} if "/test_standby" in name or "::test_standby" in name}
        gone -= {*standby.tiers}
    waivers = [waiver for waiver in inventory.model.waivers if today <= waiver.expires]
    found = SiteResults(selected={same_id(test["id"]) for run in runs for test in dicts(run.verdict.get("tests"))})
    for name in sorted({*results, *excused, *absent}):
        own, why = results.get(name, []), ""
        if waiver := next((one for one in waivers if waives(one, name)), None):
            found.left_out[name], why = _test(name, "waived", waiver.reason), f"waived until {waiver.expires}"
        elif role(name) in gone:
            why = f"{role(name)} is no longer in the inventory"
        elif name in excused:
            found.left_out[name] = _test(name, "not applicable", excused[name])
            why = f"no longer applies: {excused[name]}"
        elif own and (everywhere := _later_trial(own[-1], results)):
            why = f"accepted for all nodes in run {everywhere.run.past.run}"
        elif own and _is_removed(own, runs[-1]):
            found.removed.append(own[-1])
        elif own:
            _sort(own, families[function(name)], promised, present, found)
        else:
            found.never[name] = absent[name]
        found.earlier |= {result: why for result in own if why and result.verdict in FAILED}
    return found


def _later_trial(result: ResultInRun, results: Mapping[str, Sequence[ResultInRun]]) -> ResultInRun | None:
    """Return the later trial of all nodes that replaces this one of a single node. It must have left no doubt."""
    trial = function(result.id)
    if "::" in trial:
        return None
    for later in results.get(f"{trial}[all]", ()):
        if later.run.path.name > result.run.path.name and later.verdict == "accepted" and not later.test["findings"]:
            return later
    return None


def _is_removed(results: Sequence[ResultInRun], newest: SourceRun) -> bool:
    """Return whether an own test ended without a clear result, and was renamed or deleted. A rejection always stays."""
    last = results[-1]
    file, is_test, _ = last.id.partition("::")
    if not is_test or file.startswith("suites/") or last.run is newest:
        return False
    if last.verdict == "accepted" or any(result.verdict in FAILED for result in results):
        return False
    existing = {function(same_id(test)) for test in newest.titles}
    return existing.isdisjoint({function(last.id), file})  # a file is listed if it couldn't be collected


def _gather(runs: Sequence[SourceRun]) -> tuple[dict[str, list[ResultInRun]], dict[str, str], dict[str, str]]:
    """Return each test's results, why it doesn't apply, and why it last didn't run."""
    results: dict[str, list[ResultInRun]] = {}
    excused: dict[str, str] = {}
    absent: dict[str, str] = {}
    ruled_out: dict[str, str] = {}  # by the live site, which only a run that selects the test asks
    for run in runs:
        listed = {
            key: {same_id(text(row.get("id"))): text(row.get("reason")) for row in dicts(run.opened.get(key))}
            for key in LISTS
        }
        outside = listed.pop("not_applicable")
        applying = {name: why for rows in listed.values() for name, why in rows.items()}
        functions = set(map(function, applying))
        explained_earlier = absent.keys() & _not_continued(run)
        absent |= {name: why for name, why in applying.items() if name not in explained_earlier}
        # a test for which the inventory has no target is listed with a placeholder
        whole = {function(name): why for name, why in outside.items() if role(name) in ("", "NOTSET")}
        outside |= {name: whole[function(name)] for name in (*results, *absent) if function(name) in whole}
        excused = {name: why for name, why in excused.items() if function(name) not in functions}
        excused |= {name: why for name, why in outside.items() if not (run.spared and name in results)}
        for result in (ResultInRun(run, test) for test in _tests(run, results)):
            name, codes = result.id, {finding["code"] for finding in result.test["findings"]}
            ruled_out.pop(name, None)
            if result.verdict not in ("not proven", *UNCOUNTED) or UNPROVABLE.name in codes:
                results.setdefault(name, []).append(result)
                excused.pop(name, None)
            elif result.verdict != "not applicable":
                absent[name] = result.test["reason"]
            elif name not in results and (name not in outside or RULED_OUT.name in codes):
                ruled_out[name] = result.test["reason"]
    return results, ruled_out | excused, absent


def _not_continued(run: SourceRun) -> Iterator[str]:
    """Yield the tests that the run left out because it only continued another one, or added to it."""
    for row in dicts(run.opened.get("not_selected")):
        if mapping(row.get("finding")).get("code") in (NOT_CONTINUED.name, NOT_DUE.name):
            yield same_id(text(row.get("id")))


def _tests(run: SourceRun, known: Mapping[str, object]) -> Iterator[Mapping[str, Any]]:
    """Yield the run's tests, and its checks of the whole run, which verdict.json lists only if they found something."""
    tests = [result.test for result in results_of(run)]
    yield from tests
    passed = {
        COME_BACK: has_no_objection(run),
        END: bool(run.targets) and mapping(run.verdict.get("left")).get("compared"),
        ALERTS: any(one["verdict"] == "accepted" for one in dicts(mapping(run.verdict.get("alerts")).get("faults"))),
    }
    for name in passed:
        if passed[name] and name in known and all(test["id"] != name for test in tests):
            yield _test(name, "accepted", "")
    if run.past.verdict == "dirty" and all(test["verdict"] != "dirty" for test in tests):
        yield _test(END, "dirty", "a fault was not healed when the run ended")


def _test(name: str, verdict: str, reason: str) -> dict[str, Any]:
    return {"id": name, "title": "", "verdict": verdict, "reason": reason, "findings": [], "claims": []}


def _sort(
    own: Sequence[ResultInRun], family: Sequence[ResultInRun], promised: set[str], present: set[str], into: SiteResults
) -> None:
    """Sort one test's results. ``family`` has those of all its targets."""
    newest = own[-1]
    into.counted[newest] = ""
    for failure in (result for result in own[:-1] if result.verdict in FAILED):
        later = [
            result
            for result in family
            if result.run.path.name > failure.run.path.name and result.verdict in ("accepted", *FAILED)
        ]
        if why := _unanswered(failure, later, promised, present):
            into.counted[failure] = why
        else:
            into.earlier[failure] = f"{newest.verdict} in run {newest.run.past.run}"


def _unanswered(failure: ResultInRun, later: Sequence[ResultInRun], promised: set[str], present: set[str]) -> str:
    """Return why the later results don't replace this rejection; empty if they do.

    An id such as ``[other-1]`` names a role, so a repetition may hit another node and other guests.
    """
    if not later:
        return "No later run has a clear result."
    if failure.id == COME_BACK and (late := failure.harmed & _late_unremarked(later[-1])):
        return f"No later run measured {', '.join(sorted(late))} again."
    if failure.harmed and failure.targets and not failure.run.spared:
        later = [result for result in later if not result.run.spared]
        if not later:
            return f"Later runs measured test guests, not {', '.join(sorted(failure.harmed))}."
    slow = failure.timed("rejected") & promised
    if open_ := slow.difference(*(result.timed("accepted") | result.timed("rejected") for result in later)):
        return f"No later run measured {', '.join(sorted(open_))} in this test."
    only_slow = slow and all(one["subject"] in slow for one in failure.test["findings"] if one["level"] == "fail")
    if not only_slow and (open_ := (failure.targets & present).difference(*(result.targets for result in later))):
        return f"No later run repeated this test on {', '.join(sorted(open_))}."
    return ""


def _late_unremarked(result: ResultInRun) -> set[str]:
    """Return the guests that would still miss their RTO, but have no finding because that run didn't time them."""
    answers = dicts(mapping(result.run.verdict.get("come_back")).get("guests"))
    remarked = {finding["subject"] for finding in result.test["findings"]}
    return {answer["guest"] for answer in answers if answer["in_time"] == "no"} - remarked
