"""Point a test that calls a method such as ``bmc.power_off()`` to the one that does this."""

from __future__ import annotations

from collections.abc import Generator, Iterable, Mapping
from difflib import get_close_matches
from typing import Final

import pytest

from pytest_pveha.errors import UsageError
from pytest_pveha.faults.verbs import Faults
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.node import Node
from pytest_pveha.run.current import OPEN_RUN
from pytest_pveha.run.selection.suite_test import suite_test

Guesses = Mapping[str, str]
"""A call of the fixture ``faults`` → the names that people try instead, without their underscores."""

_OFF: Final = "off poweroff powerdown turnoff switchoff cutpower powerloss cycle powercycle reset hardreset powerreset"
OF_NODES: Final[Guesses] = {
    "power_cut(node)": f"{_OFF} forceoff chassispoweroff kill stop fence",
    "clean_reboot(node)": "reboot restart",
    "clean_power_off(node)": "shutdown halt softoff",
    "kernel_crash(node)": "crash panic",
    "hang(node)": "hang freeze",
    "isolation(node)": "isolate disconnect",
    "maintenance(node)": "maintenance entermaintenance drain evacuate",
    "service_stopped(node, unit)": "stopservice",
    "service_restarted(node, unit)": "restartservice",
}
OF_PDUS: Final[Guesses] = {"mains_cut(node)": _OFF}
OF_GUESTS: Final[Guesses] = {
    "guest_killed(guest)": f"{_OFF} kill stop shutdown crash",
    "guest_moved(guest, node)": "migrate move relocate",
}
_ON: Final = ("on", "poweron", "powerup", "turnon", "switchon", "start", "boot")
_STATE: Final = ("ison", "isoff", "power", "state", "status", "powerstatus", "getpower", "getpowerstate")

_TESTINFRA: Final = (
    "addr", "block_device", "exists", "find_command", "group", "interface", "iptables", "mount_point", "process",
    "run_expect", "run_test", "socket", "sysctl", "system_info", "user",
)  # fmt: skip
_API_PATHS: Final = ("access", "cluster", "pools", "storage", "version")
_READING_NODES: Final = {
    **dict.fromkeys(("exec", "execute", "exec_command", "sh", "shell"), 'node.run("uptime")'),
    **dict.fromkeys(("online", "is_online", "is_up"), "node.name in cluster.online_nodes()"),
    **dict.fromkeys(("guests", "vms"), "guests.placed_on(node)"),
    **dict.fromkeys(("status", "version", "qemu", "lxc"), "cluster.nodes(node).status.get()"),
}
_READING_CLUSTERS: Final = {
    **dict.fromkeys(("quorate", "has_quorum", "quorum"), "cluster.is_quorate"),
    **dict.fromkeys(("vms", "containers", "resources"), "cluster.guests()"),
    **dict.fromkeys(("master", "ha", "ha_status"), "cluster.manager()"),
    **dict.fromkeys(("name", "status"), 'cluster.get("/cluster/status")'),
    "node": 'cluster.nodes["pve1"]',
}
_READING_GUESTS: Final = {
    **dict.fromkeys(("status", "state", "running"), "guest.is_running"),
    **dict.fromkeys(("home", "host", "location"), "guest.node"),
    "id": "guest.sid",
    "config": "cluster.nodes(guest.node).qemu(guest.vmid).config.get()",
}


class FirstGuesses:
    """Turns such an AttributeError into advice. Any other one keeps its traceback."""

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Generator[None, object, object]:
        return (yield from _advised(item))

    @pytest.hookimpl(wrapper=True)
    def pytest_pyfunc_call(self, pyfuncitem: pytest.Function) -> Generator[None, object, object]:
        return (yield from _advised(pyfuncitem))


def _advised(item: pytest.Item) -> Generator[None, object, object]:
    """Wrap a hook: replace a suite test's AttributeError by a UsageError with advice, if we have any."""
    try:
        return (yield)
    except AttributeError as error:
        run = item.config.stash.get(OPEN_RUN, None)
        if run is not None and suite_test(item) is not None and (text := advice(error, run.site.nodes)):
            raise UsageError(text) from None
        raise


def advice(error: AttributeError, nodes: Iterable[Node]) -> str:
    """Return what to write instead of the missing attribute; empty if we don't know what was meant."""
    owner, guesses = _owner(error.obj, list(nodes))
    name = (error.name or "").lower().replace("_", "")
    missing = f"{owner} has no `{error.name}`"
    for call, names in guesses.items():
        if name in names.split():
            return (
                f"{missing}. Write `with faults.{call}:` in a test with the mark destructive, so that the run checks "
                "the consent and undoes the fault"
            )
    if guesses is OF_NODES and name in _ON:
        return f"{missing}. The run switches the node on again at the end of `with faults.power_cut(node):`"
    if owner == "a BMC" and name in _STATE:
        return f'{missing}. `bmc.power_state()` returns "on" or "off"'
    if instead := _instead(error.obj, error.name or ""):
        return f"{missing}. Write `{instead}`"
    if isinstance(error.obj, Faults):
        verbs = [verb for verb in dir(error.obj) if not verb.startswith("_") and verb != "run"]
        if closest := get_close_matches(error.name or "", verbs, n=1):
            return f"{missing}; the closest is `faults.{closest[0]}`"
        return f"{missing}. Use a fault from docs/reference/faults.md, or define it with `shell_fault` in conftest.py"
    return ""


def _instead(handle: object, name: str) -> str | None:
    """Return what to write for a name that users of testinfra or proxmoxer try on that handle."""
    if isinstance(handle, Node):
        if name in _TESTINFRA:
            return f"node.host.{name}"
        return _READING_NODES.get(name)
    if isinstance(handle, Cluster):
        if name in _API_PATHS:
            return f"cluster.api.{name}"
        return _READING_CLUSTERS.get(name)
    if isinstance(handle, Guest):
        return _READING_GUESTS.get(name)
    return None


def _owner(handle: object, nodes: list[Node]) -> tuple[str, Guesses]:
    """Return a name for the handle in messages, and the guesses for it; an empty name if it is none of ours."""
    if isinstance(handle, Node):
        return "a node", OF_NODES
    if isinstance(handle, Cluster):
        return "the cluster", {}
    if isinstance(handle, Faults):
        return "the fixture faults", OF_NODES
    if isinstance(handle, Guest):
        return "a guest", OF_GUESTS
    if handle is not None and any(handle is node.bmc for node in nodes):  # each driver has a class of its own
        return "a BMC", OF_NODES
    if handle is not None and any(handle is node.pdu for node in nodes):
        return "a PDU", OF_PDUS
    return "", {}
