"""Say what to write instead of a name that a fixture, a handle or a module of conditions doesn't have."""

import dis
import inspect
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, is_dataclass
from types import ModuleType
from typing import Final

from pytest_pveha.faults.verbs import Faults
from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.ceph import Ceph
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.pdu import Pdu
from pytest_pveha.observe.copies import RestoredCopy
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.terms.signatures import annotations_of, return_annotation, signature
from pytest_pveha.terms.similar_names import closest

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
_WAITS: Final = {
    "guest_moved": "guest_state.runs_on(guest, node)",
    "guest_killed": "ha.answering(guest)",
    "clean_reboot": "ha.online(node)",
    "clean_power_off": "ha.shut_down(node)",
    "maintenance": "upkeep.emptied(node)",
}
"""A verb that only begins something → the condition that it has ended."""
_NEGATIONS: Final = frozenset({"no", "not", "never", "without", "unfenced", "stays", "still"})
_ON: Final = ("on", "poweron", "powerup", "turnon", "switchon", "start", "boot")
_STATE: Final = ("ison", "isoff", "power", "state", "status", "powerstatus", "getpower", "getpowerstate")

_TESTINFRA: Final = (
    "addr", "block_device", "exists", "find_command", "group", "interface", "iptables", "mount_point", "process",
    "run_expect", "run_test", "socket", "sysctl", "system_info", "user",
)  # fmt: skip
_API_PATHS: Final = ("access", "cluster", "pools", "storage", "version")
_READING_NODES: Final = {
    **{name: f"node.host.{name}" for name in _TESTINFRA},
    **dict.fromkeys(("exec", "execute", "exec_command", "sh", "shell"), 'node.run("uptime")'),
    **dict.fromkeys(("online", "is_online", "is_up"), "node.name in cluster.online_nodes()"),
    **dict.fromkeys(("guests", "vms"), "guests.placed_on(node)"),
    **dict.fromkeys(("status", "qemu", "lxc"), "cluster.nodes(node).status.get()"),
    "version": 'cluster.nodes(node).version.get()["version"]',
}
_READING_CLUSTERS: Final = {
    **{name: f"cluster.api.{name}" for name in _API_PATHS},
    **dict.fromkeys(("quorate", "has_quorum", "quorum"), "cluster.is_quorate"),
    **dict.fromkeys(("vms", "containers", "resources"), "cluster.guests()"),
    **dict.fromkeys(("master", "ha", "ha_status"), "cluster.manager()"),
    **dict.fromkeys(("name", "status"), 'cluster.get("/cluster/status")'),
    **dict.fromkeys(("vm", "container"), 'cluster.guest("NAME")'),
    "storages": 'cluster.get("/cluster/resources", type="storage")',
}
_READING_GUESTS: Final = {
    **dict.fromkeys(("status", "state", "running"), "guest.is_running"),
    **{name: f"guest.host.{name}" for name in (*_TESTINFRA, "check_output", "file", "package", "run", "service")},
    **dict.fromkeys(("exec", "execute", "exec_command", "sh", "shell"), 'guest.host.run("uptime")'),
    **dict.fromkeys(("home", "location"), "guest.node"),
    "id": "guest.sid",
    "config": "cluster.nodes(guest.node).qemu(guest.vmid).config.get()",
}
_READING_CEPH: Final = {
    "osds": "ceph.osds_of(node)",
    "wait_until_healthy": "run.expect(ceph_state.clean())",
}


@dataclass(frozen=True, slots=True)
class _Owner:
    """What has the attributes, as messages call it."""

    title: str
    variable: str
    faults: Guesses = field(default_factory=dict)
    readings: Mapping[str, str] = field(default_factory=dict)
    """A name that users of testinfra or proxmoxer try → what to write instead."""


_OWNERS: Final[dict[type, _Owner]] = {
    Node: _Owner("a node", "node", OF_NODES, _READING_NODES),
    Guest: _Owner("a guest", "guest", OF_GUESTS, _READING_GUESTS),
    Cluster: _Owner("the cluster", "cluster", readings=_READING_CLUSTERS),
    Ceph: _Owner("the fixture ceph", "ceph", readings=_READING_CEPH),
    Faults: _Owner("the fixture faults", "faults", OF_NODES),
    Scenario: _Owner("the fixture run", "run"),
    Objectives: _Owner("the fixture objectives", "objectives"),
    RestoredCopy: _Owner("a restored copy", "copy", readings={"is_running": "run.expect(copies.runs(copy))"}),
    Guests: _Owner("a list of guests", "guests"),
    Nodes: _Owner("a list of nodes", "nodes"),
    Bmc: _Owner("a BMC", "bmc", OF_NODES),
    Pdu: _Owner("a PDU", "node.pdu", OF_PDUS),
}


def correction(holder: type | ModuleType, name: str) -> str:
    """Return a message that says what to write instead of that attribute of a class or module of ours."""
    owner = _owner(holder)
    bare_name = name.lower().replace("_", "")
    missing = f"{owner.title} has no `{name}`"
    # ``faults`` maps a fault's call to the names that users try for it; ``readings`` maps such a name to our spelling
    for call, guesses in owner.faults.items():
        if bare_name in guesses.split():
            verb = call.partition("(")[0]
            wait = f". In that block, wait with `run.expect({_WAITS[verb]})`" if verb in _WAITS else ""
            return (
                f"{missing}. Write `with faults.{call}:` in a test with the mark destructive, so that the run checks "
                f"the consent and undoes the fault{wait}"
            )
    if owner.faults is OF_NODES and bare_name in _ON:
        return f"{missing}. The run switches the node on again at the end of `with faults.power_cut(node):`"
    if holder is Bmc and bare_name in _STATE:
        return f'{missing}. `bmc.power_state()` returns "on" or "off"'

    if isinstance(holder, ModuleType) and not _NEGATIONS.isdisjoint(name.lower().split("_")):
        return (  # the most similar condition would say the opposite
            f'{missing}. To show that something doesn\'t happen, wait with `run.hold("1 min")`, and then claim that '
            "there was none, as in `run.claim(fences(), none=True)` or `run.claim(downtime(guests), at_most=5)`"
        )

    names = _public_names(holder)
    likely_names = [name] if name in owner.readings else closest(name, [*owner.readings, *names])
    spellings = [owner.readings.get(word) or f"{owner.variable}.{_spelling(holder, word)}" for word in likely_names]
    if spellings:
        return f"{missing}. Write `{'` or `'.join(dict.fromkeys(spellings))}`"
    own_fault = ". Define a fault of your own with `shell_fault` in conftest.py" if owner.variable == "faults" else ""
    return f"{missing}; it has {', '.join(names)}{own_fault}"


def is_ours(holder: object) -> bool:
    """Return whether this package defines the class, function or module."""
    module = holder.__name__ if isinstance(holder, ModuleType) else getattr(holder, "__module__", None)
    return str(module).startswith("pytest_pveha.")


def parameters_of(function: Callable[..., object], *, is_method: bool) -> inspect.Signature:
    """Return the signature as a caller sees it, without annotations."""
    parameters = list(signature(function).parameters.values())
    if is_method:
        del parameters[0]
    return inspect.Signature([parameter.replace(annotation=parameter.empty) for parameter in parameters])


def _owner(holder: type | ModuleType) -> _Owner:
    if isinstance(holder, ModuleType):
        name = holder.__name__.rpartition(".")[2]
        name = {"ceph": "ceph_state", "guests": "guest_state", "nodes": "node_state"}.get(name, name)  # as in api.py
        return _Owner(f"`{name}`", name)
    for cls in holder.__mro__:
        if cls in _OWNERS:
            return _OWNERS[cls]
    return _Owner(f"`{holder.__name__}`", "")


def _public_names(holder: type | ModuleType) -> Collection[str]:
    """Return a module's conditions, or a class's public members."""
    if isinstance(holder, ModuleType):
        names = []
        for name, member in vars(holder).items():
            is_defined_here = inspect.isfunction(member) and member.__module__ == holder.__name__
            if is_defined_here and return_annotation(member) == "Condition":
                names.append(name)
    else:
        names = [name for name in dir(holder) if not hasattr(tuple, name)]
        # ``dir`` misses the attributes that only instances have
        names += annotations_of(holder) if is_dataclass(holder) else ()
        names += _set_by_constructor(holder) if holder is Objectives else ()
        names += ["name", "bmc"] if issubclass(holder, Node) else ()
    return sorted({name for name in names if not name.startswith("_")})


def _set_by_constructor(cls: type) -> list[str]:
    steps = dis.get_instructions(vars(cls)["__init__"])
    return [step.argval for step in steps if step.opname == "STORE_ATTR"]


def _spelling(holder: type | ModuleType, name: str) -> str:
    """Return the member's name, with the arguments that it needs if it is a function."""
    member = getattr(holder, name, None)
    if not inspect.isfunction(member):
        return name
    parameters = parameters_of(member, is_method=isinstance(holder, type)).parameters.values()
    needed = [parameter.name for parameter in parameters if parameter.default is parameter.empty]
    return f"{name}({', '.join(needed)})"
