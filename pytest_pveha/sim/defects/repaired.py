"""Planted defects that the run puts right by itself. The test is accepted, and must say what was repaired."""

from dataclasses import replace

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, Node

_TEST = "tests/proof/mutants/test_left_as_found.py"


@defect(
    "a node that boots doesn't start its guests without HA",
    "they were started by hand, and have no `onboot`",
    caught_by=_TEST,
    verdict="accepted",
)
def not_started_at_boot(site: Site) -> None:
    def forget(node: Node) -> None:
        for guest in site.guests:
            if guest.config_node == node.name and not guest.spec.ha:
                guest.spec = replace(guest.spec, onboot=False)

    site.on("node_booted", forget)


@defect(
    "guests without HA fail to start in the first minutes after their node's boot",
    "their storage is ready later than the node, and nothing tries again",
    caught_by=_TEST,
    verdict="accepted",
)
def start_at_boot_fails(site: Site) -> None:
    def early(error: str, guest: Guest, node: Node) -> str:
        return "storage is not online" if not guest.spec.ha and site.uptime(node) < 180 else error

    site.replace("start_error", early)


@defect(
    "HA leaves recovered guests where they are, though rules say where they belong",
    "somebody switched `failback` off for a maintenance, and forgot it",
    caught_by=_TEST,
    verdict="accepted",
)
def nobody_goes_home(site: Site) -> None:
    site.replace("failback", lambda failback, sid: False)
