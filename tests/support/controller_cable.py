"""Pull the cable of the machine that runs the tests from a simulated site, and plug it back in."""

from pathlib import Path

from pytest_pveha.handles.sim_client.clock import tell_site


def unplug_controller(address: Path, *, after: float = 0.0, lasting: float | None = None) -> None:
    """Silence all ports of the site after ``after`` seconds of site time, for ``lasting`` seconds or until plugged in.

    Nodes keep running and talking to each other. Open connections are reset when the cable is plugged in again.
    Raises OSError if no site answers at that address.
    """
    tell_site(address, op="unplug", after=after, **{"for": lasting})


def plug_controller(address: Path) -> None:
    """Plug the cable back in. Raises OSError if no site answers at that address."""
    tell_site(address, op="plug")
