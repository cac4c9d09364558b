"""The record's gaps are those that the plan has named, also if the owner lets production crash.

``test_lived_in_sites.py`` has the sites that keep the inventory of ``init``.
"""

import pytest

from tests.proof.generated.healthy_site import draw
from tests.support.lasting_site import lasting_site
from tests.support.one_run import add_to_consent, gaps_of, grant, init, ordered_run

EQUIPPED = (613, 789)
"""These sites have BMCs, agents, backups and the advised settings."""


@pytest.mark.proof
@pytest.mark.parametrize(
    ("seed", "production"), [(613, "once"), (789, "all"), (208, "once"), (208, "all"), (878, "once")]
)
def test_the_record_lacks_exactly_what_the_plan_has_named(seed: int, production: str) -> None:
    drawn = draw(seed)
    with lasting_site(drawn.inventory()) as site:
        inventory = init(site)
        inventory["site"]["probes_per_second"] = 3  # to save CPU time
        inventory["production"] = production
        for tier in inventory["objectives"]["tiers"].values():
            tier["rto"] = f"{drawn.rto} min"  # on a terminal, init asks for it
        site.write_inventory(inventory)

        announced = grant(site, inventory)
        add_to_consent(site, after_first_loss="continue")  # the plan proposes to ask
        assert gaps_of(site, ordered_run(site)) == announced
        if seed in EQUIPPED:
            assert announced == set()
