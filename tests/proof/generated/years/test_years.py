"""Three lived-in sites keep a true record for a year, within the goals for what that may cost."""

import pytest

from tests.proof.generated.years.year import SITES, accepted_site


@pytest.mark.night
@pytest.mark.parametrize("seed", SITES, ids="seed-{}".format)
def test_an_acceptance_lasts_through_a_year_of_updates(seed: int) -> None:
    with accepted_site(seed, uses_update=SITES[seed]) as year:
        for month in year.months():
            print(month, flush=True)
            assert month.faults == []
