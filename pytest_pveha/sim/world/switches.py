"""Network switches: which networks fail with them.

A network uses one switch, or several as a bond; then one running switch is enough.
"""

lazy from pytest_pveha.sim.world.core import Core


class Switches:
    """The switches of one world; all run at first."""

    def __init__(self, world: Core) -> None:
        self._world = world
        self._networks = dict(world.spec.switches)
        self._down: set[str] = set()

    def set(self, name: str, *, up: bool) -> None:
        """Start the switch, or cut its power."""
        (self._down.discard if up else self._down.add)(name)
        self._world.truth("switch", {"switch": name, "up": up})
        self._world.network_changed()

    def restore(self) -> None:
        """Start every switch that is down."""
        for name in sorted(self._down):
            self.set(name, up=True)

    @property
    def any_down(self) -> bool:
        """Whether any switch is down."""
        return bool(self._down)

    @property
    def names(self) -> list[str]:
        """All switches that the inventory names."""
        device = self._world.spec.qdevice_switch
        every = [switch for over in self._networks.values() for switch in over] + [device] * bool(device)
        return list(dict.fromkeys(every))

    def carries(self, network: str) -> bool:
        """Return whether the network works; one that names no switch always does."""
        switches = self._networks.get(network, ())
        switches = self._world.points.ask("switches_of", switches, network)
        return not switches or not self._down.issuperset(switches)

    @property
    def carry_device(self) -> bool:
        """Whether the switch of the quorum device's machine runs."""
        return self._world.spec.qdevice_switch not in self._down
