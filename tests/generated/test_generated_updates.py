"""``pveha update`` on generated healthy sites."""

from itertools import count, islice

import pytest
from healthy_site import draw

from tests import whole_run
from tests.proof import keep, share
from tests.spared_site import SPARE, crashes
from tests.update.update_kit import TOUCH, Shop


def small_site(number):
    sites = (site for site in map(draw, count(1)) if len(site.nodes) <= 3 and 2 <= len(site.guests) <= 10)
    return next(islice(sites, number, None))


@pytest.mark.proof
@pytest.mark.parametrize("number", share(range(10)))
def test_a_healthy_site_is_updated_without_a_crash(number):
    site = small_site(number)
    inventory = site.inventory() | SPARE
    inventory["find_guests"] = {"tier": next(iter(inventory["objectives"]["tiers"]))}
    inventory["site"]["probes_per_second"] = 3
    if site.simulator["replication"]:
        inventory["replication"] = {"max_age": "1 h"}  # `pveha init` writes this block for such a site
    for tier in inventory["objectives"]["tiers"].values():
        tier["rto"] = f"{site.rto} min"
        if "replication" in inventory:
            tier["rpo"] = "1 h"
    with whole_run.place() as here:
        shop = Shop(here, inventory)
        assert shop.type("update", "--", *TOUCH) == 0, f"{site}\n{shop.output}"
        assert set(shop.states) == {"done"}
        assert not crashes(here.truth)
        seconds = max(map(shop.proof_seconds, shop.rows))
        keep("updates", [{"site": str(site), "proof_seconds": seconds}], of=10)
        assert 0 < seconds <= 300
