"""The port forwards of a simulated site: which port of this machine stands for which address inside of the site."""

from collections.abc import Iterator, Mapping, Sequence

from pytest_pveha.sim.world.network import API_PORT, SSH_PORT
from pytest_pveha.sim.world.world import World

APPLICATIONS = (80, 8080, 8443)
"""The ports inside of the site on which a guest's applications answer."""
BMC_PORTS = {"ipmi": 623, "redfish": 443}
PBS_PORT = 8007
HOST = "127.0.0.1"


def forwards(
    world: World, nodes: Mapping[str, Mapping[str, int]], guests: Mapping[str, Sequence[int]], pbs: int | None
) -> str:
    """Return a line for each port, as ``pveha init --forwards`` reads them: ``INSIDE:PORT HERE:PORT``."""
    lines = [
        *_of_nodes(world, nodes),
        *(
            (world.network.guest_address(int(sid.partition(":")[2])), inside, port)
            for sid, ports in guests.items()
            for inside, port in zip(APPLICATIONS, ports, strict=False)
        ),
        *([(world.pbs.address, PBS_PORT, pbs)] if pbs is not None else []),
    ]
    return "".join(f"{address}:{inside} {HOST}:{port}\n" for address, inside, port in lines)


def _of_nodes(world: World, nodes: Mapping[str, Mapping[str, int]]) -> Iterator[tuple[str, int, int]]:
    for name, ports in nodes.items():
        node = world.nodes[name]
        for address in dict.fromkeys((world.network.management(node), *world.network.addresses(node))):
            yield address, API_PORT, ports["api"]
            yield address, SSH_PORT, ports["ssh"]
        yield world.network.bmc_address(node), BMC_PORTS[world.bmc_spec(name).driver], ports["bmc"]
