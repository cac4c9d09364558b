"""The names of what runs in a guest although no boot would start it, and what its owner can do about that.

A unit has its own name. That has no blank (systemd.unit(5)), and all other names have one.
"""

import shlex
from collections.abc import Collection, Iterable


def port_name(protocol: str, port: int) -> str:
    return f"port {port}" if protocol == "tcp" else f"UDP port {port}"


def container_name(engine: str, name: str) -> str:
    return f"{engine} container {name}"


def program_name(name: str) -> str:
    return f"program {name}"


def containers_among(names: Collection[str]) -> list[str]:
    return sorted(name for name in names if container_name("", "") in name)


def address_name(address: str) -> str:
    return f"address {address}"


def mount_name(path: str) -> str:
    return f"mount {path}"


def settings_among(names: Collection[str]) -> list[str]:
    """Return the addresses and mounts."""
    return sorted(name for name in names if name.startswith((address_name(""), mount_name(""))))


def programs_among(names: Collection[str]) -> list[str]:
    return sorted(name for name in names if name.startswith(program_name("")))


def units_among(names: Collection[str]) -> list[str]:
    return sorted(name for name in names if " " not in name)


def how_to_start_at_boot(names: Collection[str]) -> str:
    """Return what to do in the guest, so that its next boot starts all of these."""
    steps = []
    if units := units_among(names):
        steps.append(f"run `{shlex.join(['systemctl', 'enable', *units])}` in it")
    if in_docker := containers_of("Docker", names):
        steps.append(f"run `{shlex.join(['docker', 'update', '--restart', 'unless-stopped', *in_docker])}` in it")
    if programs := programs_among(names):
        steps.append(f"either stop {', '.join(programs)} or let an enabled service start that")
    if addresses := _after(address_name(""), names):
        steps.append(f"add {', '.join(addresses)} to its network configuration")
    if paths := _after(mount_name(""), names):
        steps.append(f"either unmount {', '.join(paths)} or add that to its /etc/fstab")
    containers = [container_name("Docker", name) for name in in_docker]
    if others := sorted(set(names).difference(units, programs, containers, settings_among(names))):
        steps.append(f"let an enabled service start the program behind {', '.join(others)}")
    return " and ".join(steps)


def containers_of(engine: str, names: Collection[str]) -> list[str]:
    return _after(container_name(engine, ""), names)


def _after(prefix: str, names: Collection[str]) -> list[str]:
    return sorted(name.removeprefix(prefix) for name in names if name.startswith(prefix))


def new_among(names: Iterable[str], known: Iterable[str]) -> list[str]:
    """Return the names that aren't known. All instances of a template count as one service."""
    templates = set(map(_template_of, known))
    return sorted(name for name in names if _template_of(name) not in templates)


def _template_of(name: str) -> str:
    template, at, _ = name.partition("@")
    return f"{template}@.service" if at and name.endswith(".service") else name
