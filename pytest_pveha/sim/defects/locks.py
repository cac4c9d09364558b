"""Planted defects of guests' locks."""

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site


@defect(
    "the first guest of the last node is locked for a backup that ended long ago",
    "the backup was killed, and nobody removed its lock",
    caught_by="suites/readiness/test_interlock.py::test_interlock_allows_the_loss_of_each_node",
    verdict="not proven",
    finds="stale-lock",
    naming=("vm:105",),
)
def lock_left_behind(site: Site) -> None:
    def lock() -> None:
        for guest in [guest for guest in site.guests if guest.config_node == site.last_node.name][:1]:
            guest.lock = "backup"

    site.on("started", lock)
