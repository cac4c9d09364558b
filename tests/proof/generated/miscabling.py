"""Changes the switch ports of a running simulated site."""

from pytest_pveha.sim.defects.site import Site
from pytest_pveha.sim.world.model import Node
from pytest_pveha.sim.world.world import World


def miscable(world: World, lost: dict[str, str]) -> None:
    """Let the port of each named node's eno4 lose "everything", "VLAN 20" or "full frames". All others work again."""

    def passes(_: bool, node: Node, member: str, vlan: int, size: int) -> bool:
        kinds = {"everything", f"VLAN {vlan}", "full frames" if size > 1400 else ""}
        return member != "eno4" or lost.get(node.name) not in kinds

    Site(world).replace("bond_member_passes", passes)
