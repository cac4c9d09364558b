"""The six classic tests get their results from a verdict's tests, and are green only for what happened."""

from functools import cache

import pytest

from pytest_pveha.judge import caveats
from pytest_pveha.judge.caveats import Caveat
from pytest_pveha.judge.classic import CLASSICS, ClassicOutcome, results
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.registry import MEASURES
from pytest_pveha.judge.stored_tests import Claim, JudgedTest
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.kinds import ClaimLine
from pytest_pveha.terms.scenarios import PARTS
from tests.corpus.journals import journal

MINORITY, WITHOUT_DEVICE, SPLIT = CLASSICS[2].parts
LINK = "network-loss/link"


@cache
def stored(name: str) -> dict[str, ClassicOutcome]:
    return {result.classic.id: result for result in results(judge(journal(name)).tests)}


def had(part: str, verdict: str, *claims: Claim) -> JudgedTest:
    return JudgedTest(part, verdict=verdict, reason="so it was", claims=claims, scenario=part.partition("[")[0])


def test_the_table_names_parts_and_measures_that_exist() -> None:
    parts = {part for classic in CLASSICS for part in (*classic.parts, *classic.related, *classic.companions)}
    assert parts <= PARTS.keys()
    assert {measure for classic in CLASSICS for measure in classic.measures} <= MEASURES.keys()


@pytest.mark.slow
def test_the_main_figure_is_the_one_nearest_to_its_objective() -> None:
    six = stored("demo/demo")
    assert [result.shown for result in six.values()] == [caveats.IN_PART, *["accepted"] * 5]
    power = six["power-cut"]
    times = [one for test in power.tests for one in test.claims_of("recovery_time")]
    assert power.claim == max(times, key=lambda claim: claim.high / claim.objective)


def test_what_did_not_happen_is_a_caveat() -> None:
    """This quick run had no BMC, no HA rule, and the policy ``conditional``."""
    six = stored("released/db7284c-aa6f5da1")
    assert {name: result.note for name, result in six.items() if result.shown == caveats.IN_PART} == {
        "reboot": Caveat.STOPPED.sentence,
        "power-cut": Caveat.NO_POWER_CUT.sentence,
        "failback": Caveat.NO_FAILBACK.sentence,
    }
    assert (six["network-loss"].shown, six["osd-failure"].shown) == ("accepted", "not applicable")


@pytest.mark.parametrize(
    ("tests", "shown"),
    [
        ({}, "not tested"),
        ({LINK: "accepted"}, "not tested"),
        ({SPLIT: "not applicable"}, "not tested"),
        ({SPLIT: "not applicable", MINORITY: "not applicable"}, "not applicable"),
        ({SPLIT: "not applicable", MINORITY: "waived"}, "waived"),
        ({MINORITY: "not applicable", WITHOUT_DEVICE: "accepted"}, "accepted"),
        ({LINK: "rejected"}, "rejected"),
        ({MINORITY: "accepted", LINK: "rejected"}, "rejected"),
        ({MINORITY: "accepted", LINK: "not proven", SPLIT: "not proven"}, "accepted"),
        ({f"{MINORITY}[a]": "accepted", f"{MINORITY}[b]": "not proven"}, "not proven"),
        ({f"{MINORITY}[a]": "accepted", f"{MINORITY}[b]": "waived"}, caveats.IN_PART),
    ],
)
def test_the_worst_result_counts(tests: dict[str, str], shown: str) -> None:
    assert results(had(*test) for test in tests.items())[2].shown == shown


@pytest.mark.parametrize(
    ("rebuilds", "note"),
    [([], Caveat.NO_REBUILD.sentence), (["not proven"], Caveat.NO_REBUILD.sentence), (["accepted"], "")],
)
def test_an_osd_failure_is_green_only_if_a_rebuild_started(rebuilds: list[str], note: str) -> None:
    (killed,), (lost,) = CLASSICS[3].parts, CLASSICS[3].companions
    tests = [had(lost, "accepted", Claim("rebuilt", verdict=verdict)) for verdict in rebuilds]
    assert results([had(killed, "accepted"), *tests])[3].note == note


def test_the_figure_of_a_row_is_the_worst_of_all_its_tests() -> None:
    (killed,), (lost,) = CLASSICS[3].parts, CLASSICS[3].companions
    short, long = (Claim("write_stall", verdict="accepted", low=2, high=high, objective=60) for high in (2.9, 4.1))
    assert results([had(killed, "accepted", short), had(lost, "accepted", long)])[3].worst is long


def test_a_missed_figure_that_only_warns_is_not_green() -> None:
    late = Claim("recovery_time", verdict="warning", low=9, high=9, objective=5)
    assert results([had(MINORITY, "accepted", late)])[2].shown == "warning"


@pytest.mark.parametrize(
    ("steps", "checked"),
    [
        ("", False),
        ("copy-apart time", False),
        ("same-content time copy-command-failed time", True),
        ("same-content copy-command-failed time time", False),
    ],
)
def test_the_content_of_each_copy_must_be_checked(steps: str, checked: bool) -> None:
    test = TestFacts("test")
    test.claims += [
        ClaimLine(measure="restore_time") if step == "time" else ClaimLine(params={"audits": [step]})
        for step in steps.split()
    ]
    assert caveats.content_checked(test) is checked
