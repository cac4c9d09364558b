"""Which tests a run takes: by ``--pveha-within``, and by the words of ``needs``."""

from collections.abc import Callable

import pytest

from tests.simulated.plugin.plugin_kit import Bench

pytestmark = pytest.mark.usefixtures("file_in_process")

TWO = '''
@pytest.mark.destructive(expected="10 min", breaks="guest-killed")
def test_never_proven(run):
    """It can't be accepted on this site."""
    pytest.skip("not proven: the site has no such guest")

@pytest.mark.destructive(expected="10 min", breaks="guest-killed")
def test_waiting(run):
    """It waits for its turn."""
    run.confirm("all is well", True)
'''


@pytest.mark.slow
def test_a_test_that_is_never_accepted_does_not_keep_the_others_waiting(bench: Bench) -> None:
    """Both would fit into a night by their estimates, but not by the upper ends."""
    bench.suite(TWO)
    for name in ("test_never_proven", "test_waiting"):
        tests = bench.armed("--pveha-within", "20 min").verdict["tests"]
        assert [test["id"].rpartition("::")[2] for test in tests] == ["gate", name]


REPEATED = '''
@pytest.fixture
def quiet():
    if os.path.exists("busy"):
        pytest.skip("not proven: a backup is running")

@pytest.mark.destructive(breaks="link-loss")
def test_smaller(quiet, run):
    """The cluster survives the loss of a link."""
    assert False

@pytest.mark.destructive(breaks="clean-reboot")
def test_larger(run):
    """It relies on the links."""
    run.confirm("all is well", True)
'''


@pytest.mark.slow
def test_a_cancelled_test_waits_until_the_failed_one_has_a_result(new_bench: Callable[[], Bench]) -> None:
    bench = new_bench()
    bench.suite(REPEATED)
    assert bench.armed().test("test_smaller")["verdict"] == "rejected"
    bench.file("busy", "")
    larger = bench.armed("--pveha-continue=reports/latest").test("test_larger")
    assert (larger["verdict"], [why["code"] for why in larger["findings"]]) == ("not proven", ["safer-test-failed"])


@pytest.mark.slow
@pytest.mark.parametrize(("words", "told"), [("cpeh=True", "has no cpeh"), ('"ceph"', "'ceph' without a name")])
def test_an_unknown_need_is_refused(bench: Bench, words: str, told: str) -> None:
    """Otherwise the test would run on a site that it isn't meant for."""
    bench.suite(f"@pytest.mark.needs({words})\ndef test_it(run):\n    pass\n")
    result = bench.armed("--collect-only")
    assert result.code == pytest.ExitCode.USAGE_ERROR, result.text
    assert told in result.text


@pytest.mark.slow
def test_an_unknown_role_is_refused(bench: Bench) -> None:
    """Otherwise the test would have no target, and would never run."""
    bench.suite('@pytest.mark.roles("ohter")\ndef test_it(minority, run):\n    pass\n')
    result = bench.armed("--collect-only")
    assert result.code == pytest.ExitCode.USAGE_ERROR, result.text
    assert "has no 'ohter'" in result.text
