"""If nothing changes or fails, the record's gaps are exactly those that the plan of the acceptance has named."""

from __future__ import annotations

import pytest

from tests.proof.generated.administrator import described
from tests.proof.generated.healthy_site import draw
from tests.proof.generated.test_finish_line import SITES
from tests.support.lasting_site import lasting_site
from tests.support.one_run import gaps_of, grant, ordered_run


@pytest.mark.proof
@pytest.mark.parametrize("seed", [*SITES.values(), 7, 13, 17, 18, 19])
def test_the_record_lacks_exactly_what_the_plan_has_named(seed: int) -> None:
    inventory = described(draw(seed), "spare")
    with lasting_site(inventory) as site:
        announced = grant(site, inventory)
        assert gaps_of(site, ordered_run(site)) == announced
