"""The shares of CI cover every test, and a retry hides no failure."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support import ci_options

MANY = """
import pytest

@pytest.fixture(scope="module")
def whole_run(): ...

@pytest.mark.parametrize("number", range(12))
def test_alone(number): ...

@pytest.mark.parametrize("number", range(6))
def test_together(whole_run, number): ...
"""
FLAKY = """
def test_steady(): ...

def test_flaky(pytestconfig):
    assert pytestconfig.getoption("lf")

def test_broken():
    assert False
"""


def run(pytester: pytest.Pytester, *words: str) -> pytest.HookRecorder:
    return pytester.inline_run("--disable-plugin-autoload", *words, plugins=[ci_options])


def test_shares_in_a_row_run_each_test_once(pytester: pytest.Pytester) -> None:
    """The tests that judge the same run stay together."""
    pytester.makepyfile(test_many=MANY)
    shares = [[test.nodeid for test in run(pytester, f"--share={part}/3").listoutcomes()[0]] for part in (7, 8, 9)]
    passed = [test for share in shares for test in share]
    assert len(passed) == len(set(passed)) == 18
    assert all(shares)
    assert sorted(str(share).count("test_together") for share in shares) == [0, 0, 6]


@pytest.mark.slow
def test_an_empty_share_passes_with_workers(pytester: pytest.Pytester) -> None:
    pytester.makeconftest(Path(ci_options.__file__).read_text(encoding="utf-8"))
    done = pytester.inline_run("--disable-plugin-autoload", "-p", "xdist.plugin", "-n1", "--share=0/3")
    assert done.ret == pytest.ExitCode.OK


def test_a_test_that_passes_only_on_its_retry_is_reported(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(test_some=FLAKY)
    run(pytester)
    assert run(pytester, "--lf", "--retried=retried.txt").ret == pytest.ExitCode.TESTS_FAILED
    (line,) = (pytester.path / "retried.txt").read_text(encoding="utf-8").splitlines()
    assert line.endswith("test_some.py::test_flaky")
