"""What an acceptance needs of tests: the classic ones that apply, and no other result that speaks against the site."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from pytest_pveha.acceptance.needs import QUICK, READINESS, NeededProof, ProvingRun, explained, obstacle
from pytest_pveha.acceptance.results import FAILED as FAILURES
from pytest_pveha.acceptance.results import ResultInRun
from pytest_pveha.acceptance.situation import ClassicResult, SiteRuns
from pytest_pveha.judge import caveats
from pytest_pveha.judge.classic import CLASSICS, Classic
from pytest_pveha.judge.records import mapping, text
from pytest_pveha.judge.requirements import WARNING, is_named
from pytest_pveha.results.report import words
from pytest_pveha.terms.completeness import (
    EXCEPTED,
    FAILED,
    MISSING,
    OTHER,
    PROVEN,
    TEST,
    UNPROVABLE,
    AcceptanceCriterion,
)

_REMEDIES: Final = {
    caveats.STOPPED: "To have them migrated, set HA's shutdown policy to “migrate”.",
    caveats.NO_MIGRATION: "Guests are migrated only if HA's shutdown policy is “migrate”.",
    caveats.NO_POWER_CUT: "A power cut needs a BMC, a PDU or an operator in the inventory.",
    caveats.NO_CONTENT: "To check it, set backup.restore.checksum_file in the inventory.",
}
_ROLES_OF_THE_PRESET: Final = ("", "other-1")


def classic_tests(site: SiteRuns, *, more_nodes: bool) -> Iterator[NeededProof]:
    """Yield the classic tests that apply. ``more_nodes``: further nodes are still to have their turns."""
    applying = [result for result in site.classics if result.verdict != "not applicable"]
    needs = [_classic(site, result, more_nodes=more_nodes) for result in applying]
    yield from needs
    if all(result.verdict != "accepted" for result in applying) and all(need.way is None for need in needs):
        why = "No classic test can run on this site, and an acceptance needs at least one."
        yield NeededProof(AcceptanceCriterion(OTHER, "classic", "A classic test", MISSING, why))


def _classic(site: SiteRuns, result: ClassicResult, *, more_nodes: bool) -> NeededProof:
    classic = result.taken.classic
    required = partial(AcceptanceCriterion, TEST, classic.id, classic.name)
    note = words.sentence(words.capital(result.note)) if result.note else ""
    if result.verdict == "waived":
        return NeededProof(required(EXCEPTED, f"The inventory waives it: {words.sentence(result.note)}"))
    if result.verdict in FAILURES:
        return NeededProof(required(FAILED, note), repetition(site, result.sources[0]))
    if result.verdict != "accepted":
        return _without_result(site, result, note)
    since = min((source.run for source in result.sources), key=lambda run: run.path.name)
    if result.shown == WARNING:
        why = "It missed its objective, and the inventory makes that only a warning."
        return NeededProof(required(UNPROVABLE, why), since=since)
    if result.taken.note in ("", caveats.MAYBE_LATE):  # each of those guests is a requirement of its own
        return NeededProof(required(PROVEN), since=since)
    if result.taken.note == caveats.PARTLY_WAIVED:
        return NeededProof(required(EXCEPTED, note), since=since)
    if _lacks_a_test(site, classic) or (more_nodes and caveats.NO_POWER_CUT in note):
        return NeededProof(required(MISSING, note), QUICK)
    remedies = [remedy for caveat, remedy in _REMEDIES.items() if caveat in note]
    return NeededProof(required(UNPROVABLE, words.joined(note, *remedies)), since=since)


def _without_result(site: SiteRuns, result: ClassicResult, note: str) -> NeededProof:
    classic = result.taken.classic
    required = partial(AcceptanceCriterion, TEST, classic.id, classic.name)
    unclear = [source for source in result.sources if source.verdict not in ("accepted", "not proven")]
    if unclear:
        return NeededProof(required(MISSING, note), repetition(site, unclear[0]))
    if why := obstacle(site.fresh_runs, partial(_is_any, classic.tests)):
        return NeededProof(required(UNPROVABLE, explained(why)))
    was_asked = any(_is_any(classic.tests, name) for name in site.tests.selected)
    return NeededProof(required(MISSING, note if was_asked else ""), QUICK)


def _is_any(paths: Sequence[str], test: str) -> bool:
    return any(is_named(path, test) for path in paths)


def _of_the_preset(classic: Classic) -> list[str]:
    """Return the related tests that the preset has too. The other related ones are given as whole files."""
    return [path for path in (*classic.related, *classic.besides) if "::" in path]


def _lacks_a_test(site: SiteRuns, classic: Classic) -> bool:
    """Return whether the caveat may only be there because a related test hasn't run."""
    known = [*(result.id for result in site.fresh), *site.tests.left_out]
    for path in _of_the_preset(classic):
        is_meant = partial(is_named, path)
        if not any(map(is_meant, known)) and obstacle(site.fresh_runs, is_meant) is None:
            return True
    return False


def other_tests(site: SiteRuns) -> Iterator[NeededProof]:
    """Yield each result that counts and wasn't accepted, unless a classic test has it."""
    of_classics = {source for result in site.classics for source in result.sources}
    open_ = {result.id: result for result in site.fresh if result.verdict != "accepted" and result not in of_classics}
    for result in open_.values():
        required = partial(AcceptanceCriterion, OTHER, _short_id(result), _name(result))
        why = words.joined(words.sentence(words.capital(result.reason)), site.tests.counted[result])
        if result.verdict == "not proven":  # only a lack of redundancy makes that a result
            yield NeededProof(required(UNPROVABLE, why))
        else:
            yield NeededProof(
                required(FAILED if result.verdict in FAILURES else MISSING, why), repetition(site, result)
            )


def _short_id(result: ResultInRun) -> str:
    return result.id.rpartition("::")[2]


def _name(result: ResultInRun) -> str:
    name = words.capital(words.scenario(result.id))
    return f"{name} ({', '.join(sorted(result.targets))})" if result.targets else name


def repetition(site: SiteRuns, result: ResultInRun) -> ProvingRun:
    """Return the run whose result would replace this one. It must hit the same node, and measure the same guests."""
    role, nodes = words.role(result.id), site.inventory.model.nodes.keys()
    if "::" not in result.id:  # a step or a check of the whole run, such as return[pve1]
        return ProvingRun(node=role if role in nodes else "")
    had_no_gate = mapping(result.run.verdict.get("gate")).get("verdict") == "not applicable"
    if had_no_gate or words.is_readiness_check(result.id):
        return READINESS
    if site.inventory.model.standby is not None:  # the preset has all its drills
        return QUICK
    hit = sorted(result.targets & nodes)
    node = hit[0] if len(hit) == 1 and role in ("other-1", *hit) else ""
    harder = ""
    if result.harmed and result.targets and not result.run.spared and site.inventory.model.production == "spare":
        harder = text(mapping(result.run.verdict.get("production")).get("mode")) or "all"
    preset = [path for classic in CLASSICS for path in (*classic.tests, *_of_the_preset(classic))]
    if role in _ROLES_OF_THE_PRESET and (result.run.is_preset or _is_any(preset, result.id)):
        return ProvingRun(node=node, production=harder)
    scope = text(result.run.verdict.get("scope"))
    needs_scope = scope in ("all", "one-per-room") and not node and role not in result.run.production
    return ProvingRun(node=node, test=_short_id(result), scope=scope if needs_scope else "", production=harder)
