"""On a site with three to six defects, one round of the printed repairs makes ``pveha check`` say READY.

SEEDS=N or SEEDS=FIRST-LAST names the sites.
"""

import pytest

from tests.proof.generated.defective_site import DEFECTS, draw, repair
from tests.proof.generated.first_nights import LIMIT
from tests.proof.generated.test_lived_in_sites import seeds
from tests.support.lasting_site import SITE, lasting_site
from tests.support.one_run import gaps_of

IN_CI = 2
"""That site has three repairs: a container's volume, a replica and memory."""


@pytest.mark.proof
@pytest.mark.parametrize("seed", seeds(tuple(range(10))), ids="seed-{}".format)
def test_one_round_of_repairs_makes_the_site_ready(seed: int) -> None:
    drawn = draw(seed)
    with lasting_site(drawn.inventory) as site:
        repair(site, drawn.defects)


@pytest.mark.slow
def test_one_round_of_repairs_makes_one_site_ready() -> None:
    test_one_round_of_repairs_makes_the_site_ready(IN_CI)


# By day, the test above repairs that site, and each kept history completes its record after the repairs.
@pytest.mark.night
def test_one_acceptance_then_completes_the_record() -> None:
    drawn = draw(IN_CI)
    with lasting_site(drawn.inventory) as site:
        repair(site, drawn.defects)
        ended = site.type("run", SITE, "--preset", "acceptance", limit=LIMIT)
        assert (ended.returncode, gaps_of(site, ended)) == (0, set()), ended.output


def test_the_ten_sites_have_every_defect() -> None:
    assert {name for seed in range(10) for name in draw(seed).defects} == set(DEFECTS)
