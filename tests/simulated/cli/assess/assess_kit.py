"""A simulated site in the test's own process, and its assessment by each way in."""

import json
import threading
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.cli.assess.assessment import Assessment, assess_cluster, assess_inventory
from pytest_pveha.cli.assess.ways_in import as_root, by_token
from pytest_pveha.handles.sim_client.process import Embedded, attach, runtime_directory
from pytest_pveha.handles.wire.piped_shell import OwnSsh
from pytest_pveha.handles.wire.tls import Trust
from pytest_pveha.inventory import InventoryFile, load, simulator_spec
from pytest_pveha.sim.site import TOKEN_ID, SimulatedSite
from pytest_pveha.sim.spec import SiteSpec
from tests.support import whole_run

AUDITOR = {
    "/": ["Datastore.Audit", "Mapping.Audit", "Pool.Audit", "SDN.Audit", "Sys.Audit", "VM.Audit", "VM.GuestAgent.Audit"]
}
"""The role PVEAuditor of Proxmox VE 9 (pve-access-control, AccessControl.pm)."""


def silent(line: str) -> None:
    """Show no progress."""


def ssh_config(site: Embedded, folder: Path) -> Path:
    """Write a file for ssh that knows the site's nodes by their names, and no other host or key."""
    nodes = site.inventory.model.nodes
    (folder / "known_hosts").write_text("".join(f"{name} {node.ssh.host_key}\n" for name, node in nodes.items()))
    hosts = "".join(
        f"Host {name}\n HostName {node.address}\n Port {node.ssh.port}\n HostKeyAlias {name}\n"
        for name, node in nodes.items()
    )
    (folder / "ssh_config").write_text(
        f"{hosts}Host *\n IdentityFile {site.runtime / 'id_ed25519'}\n IdentitiesOnly yes\n IdentityAgent none\n"
        f" UserKnownHostsFile {folder / 'known_hosts'}\n GlobalKnownHostsFile none\n"
    )
    return folder / "ssh_config"


@dataclass(frozen=True)
class Played:
    """A running site. Its token has the role PVEAuditor."""

    site: SimulatedSite
    embedded: Embedded
    inventory: InventoryFile

    def after(self, seconds: float) -> float:
        """Let that time pass; return the site's time in epoch seconds."""
        with closing(self.embedded.clock()) as clock:
            clock.sleep(seconds)
            return clock.now().utc / 1e9

    def switch_off(self, *nodes: str) -> None:
        with self.site.scheduler.acting(None):
            for node in nodes:
                self.site.world.mains(node, on=False)

    def over_ssh(self, user: str = "root") -> Assessment:
        first = next(iter(self.inventory.model.nodes))
        options = ["-F", str(ssh_config(self.embedded, self.inventory.base))]
        with (
            closing(self.embedded.clock()) as clock,
            as_root(first, OwnSsh(user, first, options, clock, asks=False), clock) as way,
        ):
            return assess_cluster(way, silent)

    def by_token(self) -> Assessment:
        api = self.embedded.inventory.model.cluster.api
        runtime = self.embedded.runtime
        assert api is not None
        place = "127.0.0.1", int(api.endpoints[0].rpartition(":")[2])
        with (
            closing(self.embedded.clock()) as clock,
            by_token(place, TOKEN_ID, (runtime / "token").read_text, Trust(ca_file=runtime / "ca.pem"), clock) as way,
        ):
            return assess_cluster(way, silent)

    def by_inventory(self) -> Assessment:
        return assess_inventory(self.inventory, self.inventory.base / "reports", silent)


@contextmanager
def played(blocks: Mapping[str, Any] | None = None, **simulator: Any) -> Iterator[Played]:
    """Yield the default site with these blocks, and these keys of the block ``simulator``."""
    with whole_run.place() as here, pytest.MonkeyPatch.context() as patch:
        patch.setenv("PVEHA_STATE", str(here.state))
        patch.setenv("PVEHA_RUNTIME", str(here.folder / "own"))  # the place ends the process of a site in "run"
        inventory = load(here.inventory(blocks, **{"token_acl": AUDITOR, **simulator}))
        runtime = runtime_directory(inventory)
        runtime.mkdir(parents=True)
        spec = SiteSpec.from_json(json.loads(json.dumps(simulator_spec(inventory.model, inventory.base))))
        site = SimulatedSite(spec, runtime)
        site.announce()
        thread = threading.Thread(target=site.run, daemon=True)
        thread.start()
        try:
            embedded = attach(inventory)
            assert embedded is not None
            yield Played(site, embedded, inventory)
        finally:
            site.scheduler.stop()
            thread.join()


def codes(result: Assessment, level: str) -> set[str]:
    """Return the codes of its findings of that level."""
    return {problem[0].code for problem in result.problems(level)}
