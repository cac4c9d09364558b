"""Planted defects that show only after a node's return: the failover was good, and the next one would not be."""

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest

_POWER_LOSS = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"


@defect(
    "a node returns with half its memory",
    "the firmware found errors in its memory test, and switched those modules off",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="node-lacks-hardware",
    long=True,
)
def returns_with_half_its_memory(site: Site) -> None:
    site.replace("node_memory", lambda size, node: size // 2 if node.life else size)


@defect(
    "a node returns with half its CPUs",
    "the firmware lost its settings, and SMT is off",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="node-lacks-hardware",
    long=True,
)
def returns_with_half_its_cpus(site: Site) -> None:
    site.replace("node_cpus", lambda count, node: count // 2 if node.life else count)


@defect(
    "a node returns with an LRM that holds its lock and writes its status, but starts nothing",
    "it can't fork its workers, because a limit for its tasks took effect with the boot",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="lrm-not-working",
    long=True,
)
def returned_lrm_starts_nothing(site: Site) -> None:
    site.replace("lrm_works", lambda works, node: works and not node.life)


@defect(
    "guests take 200 ms for an answer once they are back on a node that has booted",
    "the node came back in a power-saving mode, or its network card at a lower speed",
    caught_by=_POWER_LOSS,
    verdict="accepted",
    finds="guest-stays-slower",
    long=True,
)
def answers_slowly_at_home(site: Site) -> None:
    site.replace("answer_seconds", lambda seconds, guest: 0.2 if _on_a_returned_node(site, guest) else seconds)


@defect(
    "the writes of guests take ten times as long once they are back on a node that has booted",
    "the node came back with one path to its storage, or with its controller's cache switched off",
    caught_by=_POWER_LOSS,
    verdict="accepted",
    finds="guest-stays-slower",
    long=True,
)
def writes_slowly_at_home(site: Site) -> None:
    site.replace("write_slowdown", lambda times, guest, process: 10.0 if _on_a_returned_node(site, guest) else times)


def _on_a_returned_node(site: Site, guest: Guest) -> bool:
    return any(node.life and node.name in guest.processes for node in site.nodes)
