"""What a server thread of the site may do with time and the world."""

import socket
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from pytest_pveha.sim.world.world import World


class Gone(Exception):
    """The client has gone, or the node that was to answer died: send nothing, and change nothing."""


class WorldGate(Protocol):
    """Gives server threads the world, and lets them wait in site time."""

    world: World

    def acting(self, sock: socket.socket | None = None, *, reads: bool = False) -> AbstractContextManager[World]:
        """Hold the world still at the site's present time while the context is open.

        Raises Gone if ``sock`` is given and its peer has hung up: a killed run's request must not act later.
        ``reads`` promises to open or close no port, which saves looking at those of all guests afterwards.
        """

    def park(self, seconds: float, alone: Callable[[], None] | None = None) -> None:
        """Return after so many seconds of site time; others run meanwhile. Never call it while ``acting``.

        Raises Gone if the client gave up meanwhile. Then ``alone`` is called at that very moment, while the world
        stands still: the sleeping thread would get to it later, at a moment that can't be repeated.
        """

    def book(self, seconds: float, alone: Callable[[], None] | None = None) -> Callable[[], None]:
        """Begin to wait for so many seconds of site time; return the function that parks until they have passed.

        For use in ``acting``: a server that cuts itself off from its client and then waits would otherwise count as
        silent in between.
        """
