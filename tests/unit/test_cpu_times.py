"""The list of CPU times charges each test for the processes that work for it."""

from pathlib import Path

import pytest

from tests.support.whole_run import ROOT

TESTS = """
import subprocess, sys, time
from tests.support import cpu_times

def test_waits():
    time.sleep(0.3)

def test_child():
    subprocess.run([sys.executable, "-c", "import time\\nwhile time.process_time() < 0.3: pass"])

def test_site():
    cpu_times.add(100)
"""


@pytest.mark.slow
def test_the_dearest_test_comes_first_and_waiting_costs_nothing(pytester, monkeypatch):
    pytester.makepyfile(test_it=TESTS)
    pytester.makeini("[pytest]\naddopts = -p no:pytest11.testinfra -p no:pytest-ansible -p tests.support.cpu_times")
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    pytester.runpytest_subprocess("-n1", "--cpu-times=reports/times.tsv").assert_outcomes(passed=3)
    rows = [line.split("\t") for line in Path("reports/times.tsv").read_text().splitlines()]
    seconds = {test_id.partition("::")[2]: float(used) for used, test_id in rows}
    assert list(seconds) == ["test_site", "test_child", "test_waits"]
    assert seconds["test_waits"] < 0.25 < seconds["test_child"] < 100 <= seconds["test_site"]
