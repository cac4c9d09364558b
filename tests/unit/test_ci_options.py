"""A retry hides no failure."""

import pytest

from tests.support import ci_options

FLAKY = """
def test_steady(): ...

def test_flaky(pytestconfig):
    assert pytestconfig.getoption("lf")

def test_broken():
    assert False
"""


def run(pytester: pytest.Pytester, *words: str) -> pytest.HookRecorder:
    return pytester.inline_run("--disable-plugin-autoload", *words, plugins=[ci_options])


def test_a_test_that_passes_only_on_its_retry_is_reported(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(test_some=FLAKY)
    run(pytester)
    assert run(pytester, "--lf", "--retried=retried.txt").ret == pytest.ExitCode.TESTS_FAILED
    (line,) = (pytester.path / "retried.txt").read_text(encoding="utf-8").splitlines()
    assert line.endswith("test_some.py::test_flaky")
