"""One file is enough for a new measure: what suites claim, how it is judged, and what reports say of it."""

import pytest

from tests.simulated.plugin.plugin_kit import Bench

pytestmark = pytest.mark.usefixtures("file_in_process")

OWN = '''
from pytest_pveha.judge.measured import counted
from pytest_pveha.judge.registry import Definition, Measure

def judge_long_waits(test, subject, params):
    long = sum(row.within > params["over"] for row in test.expects)
    return counted(long, long)

@Definition(judge_long_waits, "count", above="nobody may wait so long", title="waits that may take long")
def long_waits(over):
    """How many expectations may take longer than so many seconds."""
    return Measure(params={"over": over})

@pytest.mark.parametrize("over", [50, 70])
@pytest.mark.destructive
def test_waits(run, nodes, over):
    """Nothing takes long."""
    run.expect(ha.online(list(nodes)[0]), within="1 min")
    run.claim(long_waits(over), none=True)
'''


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_measure_of_ones_own_is_judged_and_told(bench: Bench) -> None:
    """The verdict has its value and unit, the reason says what a miss means, and terminal and page show its title."""
    bench.suite(OWN)
    done = bench.armed()
    missed = done.test("[50]")
    met = done.test("[70]")
    assert (missed["verdict"], met["verdict"]) == ("rejected", "accepted"), done.text
    (claim,) = missed["claims"]
    assert (claim["measure"], claim["value"], claim["unit"]) == ("long_waits", 1, "count")
    assert missed["reason"] == "waits that may take long is 1, none allowed: nobody may wait so long"
    assert "Waits that may take long is 1, none allowed: nobody may wait so long." in done.out
    assert "waits that may take long" in (done.folder / "report.html").read_text(encoding="utf-8")
