"""Planted defects of guests whose settings name something that their node alone has."""

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, Node

_READY = "suites/readiness/test_readiness.py::test_site_is_ready"


def _first_guest_is_set(site: Site, **settings: str) -> None:
    """The first HA guest's configuration has these settings as well."""

    def changed(config: dict[str, str], guest: Guest) -> dict[str, str]:
        return config | settings if guest in site.ha_guests[:1] else config

    site.replace("guest_config", changed)


def _first_node_has(site: Site, wanted: str, text: str = "\n") -> None:
    """The first node, where the first HA guest is at home, has that file."""

    def written(content: str | None, node: Node, path: str) -> str | None:
        return text if node is site.nodes[0] and path == wanted else content

    site.replace("file", written)


@defect(
    "the first HA guest's QEMU reads a file that its own node alone has",
    "`args` was the only way to hand over its Ignition file, which was copied to one node",
    caught_by=f"{_READY}[needs]",
    verdict="rejected",
    finds="needs",
    naming=("vm:101", "/srv/web.ign", "pve2"),
)
def argument_names_local_file(site: Site) -> None:
    _first_guest_is_set(site, args="-fw_cfg name=opt/org.flatcar-linux/config,file=/srv/web.ign")
    _first_node_has(site, "/srv/web.ign")


@defect(
    "the first HA guest has a serial port of its node, where a modem is plugged in",
    "it sends the text messages of the monitoring, and was put under HA later",
    caught_by=f"{_READY}[needs]",
    verdict="rejected",
    finds="needs",
    naming=("vm:101", "pve2", "serial1", "/dev/ttyUSB0"),
)
def serial_port_of_one_node(site: Site) -> None:
    _first_guest_is_set(site, serial1="/dev/ttyUSB0")


@defect(
    "the first HA guest's memory is bound to its node's second processor, and the other nodes have one",
    "it was tuned on the largest node",
    caught_by=f"{_READY}[needs]",
    verdict="rejected",
    finds="needs",
    naming=("vm:101", "/sys/devices/system/node/node1", "numa0", "pve2"),
)
def memory_of_second_processor(site: Site) -> None:
    _first_guest_is_set(site, numa="1", numa0="cpus=0,hostnodes=1,memory=2048,policy=bind")
    _first_node_has(site, "/sys/devices/system/node/node1")


@defect(
    "the first HA container keeps its data in a folder of its node's own disk",
    "an `lxc.mount.entry` of the days before mount points; elsewhere it starts with an empty folder, or not at all",
    caught_by=f"{_READY}[needs]",
    verdict="rejected",
    finds="needs",
    naming=("ct:101", "/srv/mail", "lxc.mount.entry", "pve1"),
    site="full nodes",
)
def container_in_local_folder(site: Site) -> None:
    _first_guest_is_set(site, **{"lxc.mount.entry": "/srv/mail var/mail none rbind,create=dir 0 0"})
    _first_node_has(site, "/srv/mail")


@defect(
    "the first HA guest's cloud-init drive is on a local storage: once recovered, it cannot migrate home",
    "the template's drive was on local-lvm; the old drive at home is in the new one's way",
    caught_by=f"{_READY}[way-home]",
    verdict="accepted",
    finds="cannot-migrate",
    naming=("vm:101", "ide2", "local-lvm"),
)
def cloud_init_drive_in_the_way(site: Site) -> None:
    def add(drives: dict[str, str], guest: Guest) -> dict[str, str]:
        drive = f"local-lvm:vm-{guest.vmid}-cloudinit,media=cdrom,size=4M"
        return drives | {"ide2": drive} if guest in site.ha_guests[:1] else drives

    site.replace("guest_drives", add)


@defect(
    "a snapshot of the first HA guest has its memory on a local storage: once recovered, it cannot migrate home",
    "somebody took it with RAM before an update, and the dialog chose the storage",
    caught_by=f"{_READY}[way-home]",
    verdict="accepted",
    finds="cannot-migrate",
    naming=("vm:101", "before-update", "local-lvm"),
)
def snapshot_left_behind(site: Site) -> None:
    guest = site.ha_guests[0]
    section = f"\n[before-update]\nvmstate: local-lvm:vm-{guest.vmid}-state-before-update\n"

    def written(content: str | None, node: Node, path: str) -> str | None:
        its_own = content is not None and path.endswith(f"/qemu-server/{guest.vmid}.conf")
        return (content or "") + section if its_own else content

    site.replace("file", written)


@defect(
    "a disk that was detached from the first HA guest lies on a local storage: once recovered, it cannot migrate home",
    "it was moved to the shared storage, and the old disk was kept as `unused0`",
    caught_by=f"{_READY}[way-home]",
    verdict="accepted",
    finds="cannot-migrate",
    naming=("vm:101", "unused0", "local-lvm"),
)
def detached_disk_left_behind(site: Site) -> None:
    _first_guest_is_set(site, unused0=f"local-lvm:vm-{site.ha_guests[0].vmid}-disk-1")


_FEATURES = " sse4_1 sse4_2 ssse3 popcnt pclmulqdq xsave f16c fsgsbase rdrand bmi1 bmi2 fma invpcid movbe"


@defect(
    "the first HA guest has a processor of a named type, which the last node's older processor is not",
    "the type was chosen after the two new servers, and the old one stayed in the cluster",
    caught_by=f"{_READY}[needs]",
    verdict="rejected",
    finds="needs",
    naming=("vm:101", "Haswell-noTSX", "bmi2", "pve3"),
)
def named_processor_type(site: Site) -> None:
    def flags(there: str, node: Node) -> str:
        newer = there + _FEATURES
        return newer.replace(" bmi2 fma", "") if node is site.last_node else newer

    site.replace("processor_flags", flags)
    _first_guest_is_set(site, cpu="Haswell-noTSX")


@defect(
    "the first HA guest's machine type is newer than the last node's QEMU",
    "an upgrade was interrupted after two of three nodes, and the guest was created since",
    caught_by=f"{_READY}[needs]",
    verdict="rejected",
    finds="needs",
    naming=("vm:101", "pc-q35-10.1", "pve3"),
)
def machine_type_of_newer_qemu(site: Site) -> None:
    site.replace("machine_versions", lambda versions, node: versions[node is site.last_node :])
    _first_guest_is_set(site, machine="pc-q35-10.1,viommu=intel")


@defect(
    "the first HA guest uses a mapped USB key, which is plugged into two of three nodes",
    "the mapping names a port of each node, and the third key was lent to somebody",
    caught_by=f"{_READY}[needs]",
    verdict="rejected",
    finds="needs",
    naming=("vm:101", "pve3"),
)
def mapped_device_is_unplugged(site: Site) -> None:
    keys = {node.name: ("1-4", node is not site.last_node) for node in site.nodes}
    site.replace("mapped_devices", lambda mappings, kind: {"dongle": keys} if kind == "usb" else mappings)
    _first_guest_is_set(site, usb0="mapping=dongle")
