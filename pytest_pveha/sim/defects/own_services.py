"""Planted defects of guests that are servers for the very cluster that runs them."""

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest

_READY = "suites/readiness/test_readiness.py::test_site_is_ready[services-outside]"


def _last_guest_has(site: Site, address: str) -> None:
    """The last guest has that address, by its configuration."""

    def configured(config: dict[str, str], guest: Guest) -> dict[str, str]:
        return config | {"ipconfig0": f"ip={address}/16,gw=10.99.0.1"} if guest is site.guests[-1] else config

    site.replace("guest_config", configured)


def _every_node_has(site: Site, wanted: str, text: str) -> None:
    site.replace("file", lambda content, node, path: text if path == wanted else content)


@defect(
    "the quorum device's machine is a guest of this very cluster",
    "two nodes needed a third vote, and there was no third machine",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="lifelines",
    naming=("vm:107",),
    site="quorum device",
)
def quorum_device_is_a_guest(site: Site) -> None:
    _last_guest_has(site, "10.99.9.9")


@defect(
    "the NFS server that guests' disks are on is a guest of this very cluster",
    "the disks were passed through to a NAS in a VM",
    caught_by="suites/storage/test_shared_storage.py::test_guests_outlast_a_silent_server[vault]",
    verdict="not proven",
    finds="lifelines",
    naming=("vm:107",),
    site="nfs",
)
def storage_server_is_a_guest(site: Site) -> None:
    _last_guest_has(site, "10.99.7.7")


@defect(
    "the nodes' only name server is a guest of this very cluster",
    "the domain controller was virtualised, and its machine given away",
    caught_by=_READY,
    verdict="accepted",
    finds="services-outside",
    naming=("vm:107",),
)
def name_server_is_a_guest(site: Site) -> None:
    _last_guest_has(site, "10.99.0.53")
    _every_node_has(site, "/etc/resolv.conf", "search example.org\nnameserver 10.99.0.53\n")


@defect(
    "the nodes get their time from a guest of this very cluster alone",
    "the domain controller gives it to everybody else, too",
    caught_by=_READY,
    verdict="accepted",
    finds="services-outside",
    naming=("vm:107",),
)
def time_server_is_a_guest(site: Site) -> None:
    _last_guest_has(site, "10.99.0.53")
    _every_node_has(site, "/etc/chrony/chrony.conf", "server 10.99.0.53 iburst\n")


@defect(
    "every node mounts a folder from a guest of this very cluster, by /etc/fstab",
    "somebody needed a shared folder for scripts, and the file server was at hand",
    caught_by=_READY,
    verdict="accepted",
    finds="services-outside",
    naming=("/mnt/scripts", "vm:107"),
    long=True,
)
def nodes_mount_from_a_guest(site: Site) -> None:
    _last_guest_has(site, "10.99.0.53")
    mount = "10.99.0.53:/scripts /mnt/scripts nfs4 rw,vers=4.2,hard,addr=10.99.0.53 0 0\n"
    site.replace("file", lambda text, node, path: f"{text}{mount}" if path == "/proc/mounts" else text)
