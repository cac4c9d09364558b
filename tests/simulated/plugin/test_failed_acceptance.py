"""The last screen of an acceptance that a defect has ended."""

import pytest

from tests.support.lasting_site import lasting_site
from tests.support.one_run import grant, ordered_run, small_site

pytestmark = pytest.mark.slow


# By day, test_the_verdict_has_the_first_cause_with_its_whole_remedy stands for it.
@pytest.mark.night
def test_the_first_cause_is_named_once_in_the_verdict() -> None:
    inventory = small_site(defects=["guest-does-not-restart"])
    with lasting_site(inventory) as site:
        grant(site, inventory)
        ended = ordered_run(site)
    screen = " ".join(ended.out.rpartition("= acceptance record =")[2].split())
    before, _, verdict = screen.partition("verdict: ")
    assert (ended.returncode, before.count("HA gave up"), verdict.count("HA gave up")) == (1, 0, 1), screen
    assert verdict.endswith("/report.html")
