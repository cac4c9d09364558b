"""The judge gives every stored journal the results that were stored with it."""

from pathlib import Path

import pytest

from pytest_pveha.judge.verdict import judge
from pytest_pveha.run.planning import catalogue
from pytest_pveha.sim.defects import DEFECTS
from tests.corpus.journals import HERE, case, cases, expected, journal, results
from tests.proof.mutants.test_planted_defects import CATCHES, REFUSED, REFUSED_RUN
from tests.proof.variants.variants import VARIANTS
from tests.support.true_plan import disagreements

LARGEST = 25_000_000
"""Bytes that the corpus may take."""

UNPLANNED = {"real/67db87be": 20, "real/6b6b3134": 2}
"""Tests that a released version granted and then refused, which no judge can correct: all losses of nodes after an
inconclusive test, and two crashes of a node that nothing could have reset."""

QUICK = list(cases())[::20]
"""The journals that ``make test`` judges. ``make test-corpus`` and CI judge all."""
SLOW = [pytest.param(name, marks=pytest.mark.slow) for name in cases() if name not in QUICK]


@pytest.mark.parametrize("name", [*QUICK, *SLOW])
def test_a_stored_journal_keeps_its_results(name: str) -> None:
    """If a difference is a correction, `make corpus-results` stores it. Its tests also went as its plan said."""
    lines = journal(name)
    verdict = judge(lines).to_json()
    assert list(results(verdict)) == expected()[name]
    assert len(disagreements(lines, verdict)) == UNPLANNED.get(name, 0)


def test_every_planted_defect_and_healthy_site_has_a_journal() -> None:
    """`make corpus ONLY=NAME` plays a new one. The journal of one that is gone must be deleted."""
    wanted = {
        case("demo", "demo"),
        case("defects", REFUSED_RUN),
        *(case("defects", name) for name in CATCHES if name not in REFUSED),
        *(case("sites", variant.name) for variant in VARIANTS),
    }
    assert {name for name in cases() if not name.startswith(("own-tests/", "real/", "released/"))} == wanted
    planted = {defect for name in cases() if name.startswith("own-tests/") for defect in Path(name).name.split(".")}
    planted |= {defect for defect, _ in CATCHES.values()}
    assert DEFECTS.keys() - planted == {"undo-store-read-only"}, "the test of that one makes no run"
    assert expected().keys() == cases().keys()


@pytest.mark.parametrize("name", [name for name in CATCHES if name not in REFUSED])
def test_the_stored_result_of_a_defect_is_the_promised_one(name: str) -> None:
    """So storing new results can't turn a defect into a pass, nor drop its warning."""
    catch = CATCHES[name][1]
    test = catch.test.rpartition("::")[2]
    lines = expected()[case("defects", name)]
    rows = (line.rpartition(": ") for line in lines)
    assert {verdict for shown, _, verdict in rows if test in (shown, shown.partition("[")[0])} == {catch.verdict}
    if catch.verdict == "accepted":
        assert lines[0].startswith("verdict: accepted")
        assert ["warning", catch.finds] in (line.split()[:2] for line in lines)


def test_every_destructive_test_is_rejected_with_a_planted_defect() -> None:
    """A new test needs a ``Catch`` in a defect that it must notice, and `make corpus ONLY=NAME` for the journal."""
    rejected = {
        line.removesuffix(": rejected").partition("[")[0]
        for name, lines in expected().items()
        if name.startswith(("defects/", "own-tests/"))
        for line in lines
        if line.endswith(": rejected")
    }
    names = [test.id.partition("::")[2] for test in catalogue.tests() if test.declared]
    assert len(set(names)) == len(names) > 0, "the stored results know a test only by its name"
    assert [name for name in names if name not in rejected] == []


def test_the_corpus_is_small() -> None:
    assert sum(path.stat().st_size for path in HERE.rglob("*") if path.suffix in (".xz", ".txt")) < LARGEST
