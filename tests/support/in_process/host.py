"""Starts simulated sites in this process, and stands in for the supervisor's process."""

import json
import marshal
import os
import socket
import threading
from pathlib import Path

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli import supervisor_process
from pytest_pveha.handles.sim_client import process
from pytest_pveha.handles.sim_client.process import Embedded
from pytest_pveha.inventory import InventoryFile, simulator_spec
from pytest_pveha.logbook.supervisor_log import LOG
from pytest_pveha.sim.hook_points import DefectError
from pytest_pveha.sim.scheduler import answer_outsider
from pytest_pveha.sim.site import SimulatedSite
from pytest_pveha.sim.spec import SiteSpec
from pytest_pveha.staging.healing import supervisor
from tests.support.in_process.clock import Clock
from tests.support.in_process.transport import Calls
from tests.support.in_process.wiring import Directory, NeedsSockets


class Site:
    """A simulated site in this process."""

    def __init__(self, spec: SiteSpec, runtime: Path) -> None:
        self.directory = Directory()
        self.simulated = SimulatedSite(spec, runtime, wiring=self.directory)
        self.kernel = self.simulated.scheduler
        self.clock: Clock | None = None
        """The newest participant's."""
        self.announce()

    def announce(self) -> None:
        """Tell clients that the site is in this process. A fork calls it again."""
        baton = self.simulated.runtime / "baton"
        baton.unlink(missing_ok=True)
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        listener.bind(str(baton))
        listener.listen()
        threading.Thread(target=self._answer_outsiders, args=(listener,), daemon=True).start()
        self.simulated.announce()

    def _answer_outsiders(self, listener: socket.socket) -> None:
        """Serve the programs for PDU, pager and storage controller. The world stands still while they run."""
        while True:
            with listener.accept()[0] as connection:
                message = marshal.loads(connection.recv(65536))
                if message["op"] != "hello":  # another process can't take part in this site's time
                    connection.send(marshal.dumps(answer_outsider(self.kernel.timeline, self.simulated, message)))


class Host(process.ProcessHost):
    """Plays a site in this process, unless it is paced or needs real sockets."""

    def __init__(self) -> None:
        self.sites: dict[Path, Site] = {}
        """The running ones, by their runtime directories."""
        self.supervisors: list[Supervisor] = []
        self.owner: int | None = None
        """The process of the test for which the site outlives all commands; see ``lasting_site``."""

    def launch(self, inventory: InventoryFile, runtime: Path, speed: float | None) -> None:
        if speed:
            return super().launch(inventory, runtime, speed)
        described = json.dumps(simulator_spec(inventory.written, inventory.base))
        try:
            self.sites[runtime] = Site(SiteSpec.from_json(json.loads(described)), runtime)
        except NeedsSockets:
            return super().launch(inventory, runtime, speed)
        except (ValueError, DefectError) as error:
            raise UsageError(f"{inventory.path}: simulator: {error}") from None

    def clock(self, site: Embedded, name: str) -> Clock:
        if (here := self.sites.get(site.runtime)) is None:
            return super().clock(site, name)
        here.clock = Clock(here.kernel, Calls(here.kernel, here.directory), site.epoch_utc)
        return here.clock

    def stop(self, site: Embedded) -> None:
        if self.owner is not None:
            return
        if self.sites.pop(site.runtime, None) is None:
            super().stop(site)
        else:
            (site.runtime / "site.json").unlink()


class Supervisor:
    """Heals in this process when ``commands`` has ended a run that didn't dismiss it."""

    def __init__(self, run_dir: Path, inventory: Path) -> None:
        self._run_dir = run_dir
        self._inventory = inventory
        self._text = inventory.read_bytes()
        os.close(os.open(run_dir / LOG, os.O_CREAT, 0o600))
        HOST.supervisors.append(self)

    def confirm(self) -> None:
        pass

    def dismiss(self) -> None:
        HOST.supervisors.remove(self)

    def heal(self) -> None:
        self.dismiss()
        with (self._run_dir / LOG).open("a") as log:
            supervisor_process.heal(
                self._run_dir, self._inventory, self._text, lambda text: print(text, file=log, flush=True)
            )


HOST = Host()


def install() -> None:
    """Let the product start its sites and supervisors in this process."""
    process.host = HOST
    supervisor.Supervisor = Supervisor
