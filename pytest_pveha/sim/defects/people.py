"""Planted defects of the people at the rack; a site needs `simulator: {operator: {}}` for them."""

from pytest_pveha.sim.defects.definition import Catch, defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Node


@defect(
    "asked to pull the power cords of one node the person at the rack pulls those of the next one",
    "the cords are not labelled, or the rack's plan is of last year",
    caught_by="suites/nodes/test_physical_power_cut.py::test_physical_power_cut[other-1]",
    verdict="invalid",
    finds="wrong-machine",
    site="operator",
    long=True,
)
def operator_pulls_wrong_cord(site: Site) -> None:
    site.replace("unplugged_node", site.after_node)


@defect(
    "the person at the rack pulls one power cord and says done; the second power supply carries the node on",
    "nobody counted the cords",
    caught_by="suites/nodes/test_physical_power_cut.py::test_physical_power_cut[other-1]",
    verdict="invalid",
    finds="no-effect",
    site="operator",
)
def operator_leaves_second_cord(site: Site) -> None:
    def leave(node: Node) -> None:
        site.tell_truth("cord", node=node.name, **{"in": "one of two"})

    site.replace("unplugged_node", leave)


@defect(
    "the person at the rack neither answers nor does anything",
    "the pager is in the other jacket, or the number in the inventory is old",
    caught_by="suites/nodes/test_physical_power_cut.py::test_physical_power_cut[other-1]",
    verdict="not proven",
    finds="operator-declined",
    naming=("cord-pulled-1-ready",),
    site="operator",
    long=True,
)
def operator_never_answers(site: Site) -> None:
    site.replace("operator_obeys", lambda obeys, task: False)


@defect(
    "the person at the rack is ready, and from then on neither answers nor does anything",
    "somebody else called them away; nobody knows whether they will still pull the cord",
    caught_by="tests/simulated/faults/test_hand.py",
    verdict="dirty",
)
def operator_vanishes(site: Site) -> None:
    site.replace("operator_obeys", lambda obeys, task: obeys and task in ("type", ""))


@defect(
    "people say done to each step of a runbook, and have done none",
    "the runbook's command was typed into the wrong window, and its error was not read",
    caught_by="suites/stretched/test_dr_procedure.py::test_dr_procedure[other-room]",
    verdict="rejected",
    finds="guests-not-started",
    naming=("pve3", "pve4", "vm:101", "pve1"),
    site="two rooms by hand",
    long=True,
    also=[
        Catch(
            "suites/storage/test_replica_by_hand.py::test_dr_practice[other-1]",
            "rejected",
            finds="not-started-by-hand",
            site="practised",
            long=True,
        ),
    ],
)
def operator_skips_a_step(site: Site) -> None:
    site.replace("operator_types", lambda types, line: False)


@defect(
    "asked to take one switch off the network the person takes the next one",
    "two switches of one type stand above each other, and the labels are at the back",
    caught_by="suites/stretched/test_switch_loss.py::test_switch_pulled[sw-ring]",
    verdict="invalid",
    finds="no-effect",
    naming=("pve1",),
    site="two rooms",
    long=True,
)
def operator_takes_wrong_switch(site: Site) -> None:
    def next_one(switch: str) -> str:
        switches = site.world.switches.names
        return switches[(switches.index(switch) + 1) % len(switches)]

    site.replace("unplugged_switch", next_one)
