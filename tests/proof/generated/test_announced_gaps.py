"""After ``init``, the plan and the ordered command, the record's gaps are exactly those that the plan has named."""

from __future__ import annotations

from typing import NamedTuple

import pytest

from tests.proof.generated.healthy_site import draw
from tests.support.lasting_site import lasting_site
from tests.support.one_run import add_to_consent, gaps_of, grant, init, ordered_run


class Case(NamedTuple):
    seed: int
    production: str = "spare"
    is_equipped: bool = False
    """Whether the site has BMCs, agents, backups and the advised settings."""


CASES = {
    "equipped-nfs": Case(872, is_equipped=True),
    "equipped-zfs": Case(148, is_equipped=True),
    "equipped-ceph": Case(142, is_equipped=True),
    "equipped-once": Case(613, "once", is_equipped=True),
    "equipped-all": Case(789, "all", is_equipped=True),
    "zfs-with-one-bmc": Case(3),
    "zfs-without-bmcs": Case(18),
    "zfs-without-backups": Case(994),
    "nfs-without-agents": Case(208),
    "nfs-without-agents-once": Case(208, "once"),
    "nfs-without-agents-all": Case(208, "all"),
    "san-and-a-local-disk-once": Case(878, "once"),
    "san-and-a-local-disk": Case(878),
    "no-guests": Case(19),
}


@pytest.mark.proof
@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_the_record_lacks_exactly_what_the_plan_has_named(case: Case) -> None:
    drawn = draw(case.seed)
    with lasting_site(drawn.inventory()) as site:
        inventory = init(site)
        inventory["site"]["probes_per_second"] = 3  # to save CPU time
        inventory["production"] = case.production
        for tier in inventory["objectives"]["tiers"].values():
            tier["rto"] = f"{drawn.rto} min"  # on a terminal, init asks for it
        site.write_inventory(inventory)

        announced = grant(site, inventory)
        if case.production != "spare":  # the plan names this line, but doesn't propose it where production crashes
            add_to_consent(site, after_first_loss="continue")
        assert gaps_of(site, ordered_run(site)) == announced
        if case.is_equipped:
            assert announced == set()
