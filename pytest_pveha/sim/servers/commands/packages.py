"""dpkg-query and apt-get: the installed packages, and those that are pending."""

import re

from pytest_pveha.sim.servers.commands.registry import command, option
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world.versions import parsed

_PACKAGES = {
    "corosync": "3.1.9-pve2",
    "pve-cluster": "9.0.7",
    "pve-ha-manager": "5.1.3",
    "pve-qemu-kvm": "10.1.2-7",
    "qemu-server": "9.1.6",
    "proxmox-ve": "9.1.0",
    "openssh-server": "1:10.0p1-7",
    "systemd": "257.9-1~deb13u1",
    "grub-common": "2.12-9+pmx2",
    "initramfs-tools": "0.148.3",
    "nfs-common": "1:2.8.3-1",
    "ifupdown2": "3.3.0-1+pmx12",
    "libpve-access-control": "9.0.7",
    "libpve-common-perl": "9.1.11",
    "libpve-guest-common-perl": "6.0.2",
    "libpve-network-perl": "1.3.0",
    "libpve-rs-perl": "0.11.4",
    "libpve-storage-perl": "9.1.2",
    "librbd1": "19.2.3-pve4",
    "proxmox-backup-client": "4.1.5-1",
    "proxmox-widget-toolkit": "5.1.9",
    "pve-container": "6.1.5",
    "pve-docs": "9.1.2",
    "pve-edk2-firmware": "4.2025.05-2",
}
_OLDER: dict[tuple[int, ...], dict[str, str]] = {
    (8, 4): {"pve-cluster": "8.1.3", "pve-ha-manager": "4.0.7", "qemu-server": "8.4.10", "proxmox-ve": "8.4.0"},
    (9, 0): {"pve-cluster": "9.0.6", "pve-ha-manager": "5.0.4", "qemu-server": "9.0.16", "proxmox-ve": "9.0.0"},
}


@command("dpkg-query")
def _dpkg_query(call: Invocation) -> Result:
    if "-S" in call.args:
        return _owners(call, call.args[-1])
    form = option(call.args, "-f", "--showformat") or "${Package}\t${Version}\n"
    names = [arg for at, arg in enumerate(call.args) if not arg.startswith("-") and call.args[at - 1] not in ("-f",)]
    version = call.facts.world.version_of(call.facts.node)
    versions = {
        **_PACKAGES,
        **_OLDER.get(parsed(version)[:2], {}),
        "pve-manager": version,
    }
    versions = call.facts.world.points.ask("package_versions", versions, call.facts.node)
    unfinished = call.facts.world.points.ask("unfinished_packages", (), call.facts.node)
    out = ""
    err = ""
    for name in names or versions:
        if name not in versions:
            err += f"dpkg-query: no packages found matching {name}\n"
            continue
        status = "install ok half-configured" if name in unfinished else "install ok installed"
        values = {"Package": name, "Version": versions[name], "Status": status, "Architecture": "amd64"}
        out += _filled(form, values).replace("\\n", "\n").replace("\\t", "\t")
    return Result(1 if err else 0, out, err)


def _owners(call: Invocation, path: str) -> Result:
    """``dpkg-query -S``. We know only the owners of the folder with further storage plugins."""
    plugins = call.facts.world.points.ask("storage_plugins", (), call.facts.node)
    if not plugins or not path.endswith("/PVE/Storage/Custom"):
        return Result(1, err=f"dpkg-query: no path found matching pattern {path}\n")
    return Result(out=f"{', '.join(plugins)}: {path}\n")


@command("apt-get")
def _apt_get(call: Invocation) -> Result:
    if list(call.args) != ["-s", "dist-upgrade"]:
        return Result(100, "", "E: the simulated node only simulates a dist-upgrade\n")
    names: tuple[str, ...] = call.facts.world.points.ask("pending_packages", (), call.facts.node)
    lines = [f"{len(names)} upgraded, 0 newly installed, 0 to remove and 0 not upgraded."]
    lines += [f"{step} {name} (Proxmox:stable [amd64])" for step in ("Inst", "Conf") for name in names]
    return Result(0, "".join(f"{line}\n" for line in lines), "")


def _filled(form: str, values: dict[str, str]) -> str:
    """Return the format with each ``${Field}`` replaced."""
    return re.sub(r"\$\{(\w+)\}", lambda part: values.get(part[1], ""), form)
