"""How long the quick preset takes on an ordinary site."""

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.logbook.journal import read
from tests.proof.mutants.test_regressions import play
from tests.support import whole_run
from tests.support.ordinary_site import ordinary_site
from tests.support.spared_site import crashes


@pytest.mark.night
@pytest.mark.parametrize(("storage", "links"), [("rbd", 2), ("nfs", 1)])
def test_three_nodes_with_thirty_guests(storage, links):
    """It takes at most 45 minutes, also with one corosync link, over which guests move one at a time."""
    site = ordinary_site(3, 30, storage, links)
    site["backup"]["restore"] = {"ids": [9000, 9009]}
    with whole_run.place() as here:
        done = play(here, site, "--preset", "quick")
        print(done.output)
        assert done.returncode == 0
        assert not crashes(here.truth)
        first, *_, last = read(here.latest / "journal.jsonl")
    assert (last.mono - first.mono) / SECOND <= 45 * 60
