"""The proof plays its parts in order, begins nothing when its time is over, and says what it left out."""

import os
import re
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.simulated.run.update.update_kit import until
from tests.support import time_budget, warm_start
from tests.support.proof_round import Round, advance
from tests.support.whole_run import ROOT

CASES = """
import pytest

def test_case(): pass

def test_new_case(new_seed): pass
"""
KILLS = """
import os, pytest
from tests.support.time_budget import EQUAL

@pytest.mark.xdist_group("run")
@pytest.mark.parametrize("cell", ["first", "equal"])
def test_cell(cell):
    os.environ[{ends!r}] = "0"
    if cell == "equal":
        pytest.skip(EQUAL)

def test_without_group(): pass
"""
OTHERS = """
import os, pytest
from tests.support.time_budget import LEFT_OUT

@pytest.mark.parametrize("name", "abc")
def test_other(name):
    assert name not in os.environ.get("FAILING", "")
    if name in os.environ.get("CUT_OFF", ""):
        pytest.skip(LEFT_OUT)
"""


@pytest.fixture
def prove(pytester, monkeypatch):
    def play(*options, ends="NOTHING_ENDS"):
        files = {
            "proof/generated/test_cases": CASES,
            "proof/crash/test_kills": KILLS.format(ends=ends),
            "test_a": "def test_a(): 1",
        }
        pytester.makepyfile(**{f"tests/{name}": text for name, text in files.items()})
        pytester.makeini("[pytest]\naddopts = -p no:pytest11.testinfra -p no:pytest-ansible")
        monkeypatch.setenv("PYTHONPATH", str(ROOT))
        monkeypatch.setenv("PROOF_SEED", "1000")  # the group comes first among the kill cases
        for variable in ("PROOF_ENDS", "PROOF_KILLS_END", "PROOF_CUT"):
            monkeypatch.delenv(variable, raising=False)
        return pytester.runpytest_subprocess("-v", "-p", "tests.support.time_budget", *options)

    return play


@pytest.mark.slow
def test_new_seeds_and_other_scenarios_share_the_rest(prove):
    result = prove("--minutes=1")
    order = ["*test_case PASSED*", "*first*PASSED*", "*test_new_case*PASSED*", "*test_a PASSED*", "*test_new_case*"]
    result.stdout.fnmatch_lines(order)
    assert table(result)["new seeds"] == [15, 0, 0, 0, 0, 0]


@pytest.mark.slow
def test_the_summary_counts_what_was_left_out(prove):
    assert table(prove("--minutes=1", ends="PROOF_ENDS")) == {
        "kept seeds": [1, 0, 0, 0, 0, 0],
        "histories": [0, 0, 0, 0, 0, 0],
        "planted defects": [0, 0, 0, 0, 0, 0],
        "kill cases": [1, 0, 0, 1, 0, 1],
        "new seeds": [0, 0, 0, 0, 0, 0],
        "other scenarios": [0, 0, 0, 0, 0, 1],
    }


@pytest.mark.slow
def test_new_seeds_go_on_when_the_time_for_kill_cases_is_over(prove):
    played = table(prove("--minutes=1", ends="PROOF_KILLS_END"))
    assert played["kill cases"] == [1, 0, 0, 1, 0, 1]
    assert played["new seeds"] == [15, 0, 0, 0, 0, 0]


@pytest.mark.slow
def test_without_a_time_there_are_no_new_seeds(prove):
    prove().assert_outcomes(passed=4, skipped=1)


@pytest.mark.slow
@pytest.mark.parametrize("workers", ["-n0", "-n1"])
def test_successive_proofs_play_each_case_once_and_the_kept_seeds_always(prove, workers):
    options = ("--minutes=1", "--round=round.json", workers, "--dist=loadgroup", "--no-loadscope-reorder")
    first = prove(*options, ends="PROOF_ENDS")
    first.stdout.fnmatch_lines(["Round 1 has played 2 of its 4 cases. *"])
    second = prove(*options)
    second.stdout.fnmatch_lines(["Round 1 has played 4 of its 4 cases. * a new round."])
    assert table(second)["kept seeds"] == [1, 0, 0, 0, 0, 0]
    assert table(second)["kill cases"] == [1, 0, 0, 0, 0, 0]
    assert table(second)["other scenarios"] == [1, 0, 0, 0, 0, 0]
    assert Round.read(Path("round.json")) == Round(number=2)


@pytest.mark.slow
def test_a_case_that_failed_or_was_cut_off_is_played_again(prove, pytester, monkeypatch):
    def others_played():
        result = prove("--minutes=1", "--round=round.json")
        return re.findall(r"::test_other\[(.)\] [A-Z]+ ", result.stdout.str())

    pytester.makepyfile(**{"tests/test_others": OTHERS})
    monkeypatch.setenv("FAILING", "b")
    monkeypatch.setenv("CUT_OFF", "c")
    assert sorted(others_played()) == ["a", "b", "c"]
    monkeypatch.delenv("CUT_OFF")
    assert others_played() == ["b", "c"]
    monkeypatch.delenv("FAILING")
    first, *others = others_played()  # the failure hasn't held up the next round
    assert first == "b"
    assert sorted(others) == ["a", "c"]
    assert Round.read(Path("round.json")) == Round(number=3)


def test_a_case_without_a_result_keeps_the_round_open(tmp_path):
    """Ctrl-C leaves such cases. One that fails in its teardown has also passed."""
    path = tmp_path / "round.json"
    advance(path, selected={"passes", "teardown", "never"}, done={"passes", "teardown"}, failed={"teardown"})
    assert Round.read(path) == Round(number=1, done={"passes"}, failed={"teardown"})


@pytest.mark.parametrize("minutes", [1, 5, 60])
def test_a_proof_ends_within_its_minutes(minutes, monkeypatch):
    monkeypatch.setattr(os, "environ", {})
    time_budget.pytest_configure(SimpleNamespace(getoption=lambda name: minutes))
    assert float(os.environ["PROOF_ENDS"]) - time.time() < time_budget.seconds_left() < 60 * minutes


def test_a_process_that_the_proofs_end_stops_is_left_out_unless_it_hangs(monkeypatch, tmp_path):
    def sleep(**how):
        warm_start.run("timeit", ["import time; time.sleep(60)"], env={}, cwd=tmp_path, **how)

    monkeypatch.delenv("PROOF_CUT", raising=False)
    with pytest.raises(AssertionError, match="it hangs"):
        sleep(limit=0)
    monkeypatch.setenv("PROOF_CUT", "0")
    with pytest.raises(pytest.skip.Exception, match=time_budget.LEFT_OUT):
        sleep()
    monkeypatch.setattr(time_budget, "_HANGS", 0)
    with pytest.raises(AssertionError, match="it hangs"):
        sleep()


def test_a_wait_that_never_ends_fails_and_does_not_outlast_the_proof(monkeypatch):
    monkeypatch.delenv("PROOF_CUT", raising=False)
    with pytest.raises(AssertionError, match="hasn't happened"):
        until(lambda: False, limit=0)
    monkeypatch.setenv("PROOF_CUT", "0")
    with pytest.raises(pytest.skip.Exception, match=time_budget.LEFT_OUT):
        until(lambda: False)
    monkeypatch.setattr(time_budget, "_HANGS", 0)
    with pytest.raises(AssertionError, match="hasn't happened"):
        until(lambda: False)


def table(result):
    head = next(number for number, line in enumerate(result.outlines) if "equal to another" in line)
    return {line[:16].strip(): list(map(int, line[16:].split())) for line in result.outlines[head + 1 : head + 7]}
