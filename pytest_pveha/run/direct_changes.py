"""The rule for a test that changes the site by a handle's method: it is destructive, has consent, and is undone.

While a run is open, each method in ``CHANGING`` asks first. Calls by this package and by faults pass: they have their
own consent and undo. This prevents accidents; it doesn't confine a test, which can run any shell command.
"""

import inspect
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import wraps
from types import FrameType
from typing import Any

from pytest_pveha.base.errors import UnsafeTarget
from pytest_pveha.faults.safety.session import Register
from pytest_pveha.handles.backup.restored_guests import RestoredGuests
from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.guests.agent import Agent, Container
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.disk import Disk
from pytest_pveha.handles.nodes.units import Units
from pytest_pveha.handles.pdu import Pdu
from pytest_pveha.handles.storage.storage_failover import Failover
from pytest_pveha.logbook.kinds import Note
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run.permission import Permission
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.staging.healing.direct_undos import DirectUndo, as_it_is, undo_all
from pytest_pveha.terms.signatures import signature

Arguments = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class ChangeRule:
    """What a method needs."""

    family: str | None = None
    """What consent must grant; None: any."""
    undo: Callable[[Observer, str, Arguments], DirectUndo | None] = lambda observer, target, arguments: None
    """Returns the undo of a call; None if healing the site to how it was found is all that can be done."""


def _power(observer: Observer, node: str, arguments: Arguments) -> DirectUndo | None:
    if arguments.get("command") in ("on", "reboot"):
        return None
    if observer.site.nodes[node].bmc is None:
        raise UnsafeTarget(f"{node} has no BMC in the inventory, so nothing could switch it on again")
    return DirectUndo("shutdown" if arguments.get("command") in ("soft", "shutdown") else "power", node)


def _mains(observer: Observer, node: str, arguments: Arguments) -> DirectUndo | None:
    return None if "on" in arguments.values() else DirectUndo("mains", node)


_UNIT = ChangeRule("process", lambda observer, node, arguments: as_it_is(observer, "unit", node, arguments["unit"]))

CHANGING: Mapping[type, Mapping[str, ChangeRule]] = {
    Bmc: {"set_power": ChangeRule("power", _power)},
    Pdu: {"switch": ChangeRule("power", _mains)},
    Cluster: {
        "go_down": ChangeRule("maintenance", _power),
        "request": ChangeRule("guest", lambda observer, sid, arguments: as_it_is(observer, "state", sid)),
        "set_failback": ChangeRule("guest", lambda observer, sid, arguments: as_it_is(observer, "failback", sid)),
        **dict.fromkeys(("migrate", "migrate_without_ha", "relocate", "start", "shut_down"), ChangeRule("guest")),
    },
    Units: {
        **dict.fromkeys(("start", "stop", "restart", "take_away", "give_back"), _UNIT),
        **dict.fromkeys(("arm", "arm_for_good", "renew", "at_boots", "disarm"), ChangeRule()),
    },
    Node: {"act": ChangeRule()},
    Disk: dict.fromkeys(("write", "overwrite", "found", "remove", "discard"), ChangeRule()),
    Agent: {"write": ChangeRule()},
    Container: {"write": ChangeRule()},
    Failover: {"run": ChangeRule("storage")},
    RestoredGuests: dict.fromkeys(
        ("restore", "drop", "change", "start", "stop", "stop_task", "destroy", "forget", "free_volume", "unlock"),
        ChangeRule("restore"),
    ),
}
"""Every method that a fixture reaches and that changes the site. ``Bmc`` and ``Pdu`` stand for the site's drivers."""

_PACKAGE = __name__.partition(".")[0]
_FOR_FAULTS = (f"{_PACKAGE}.faults.", f"{_PACKAGE}.staging.healing.", __name__)
"""Modules whose calls pass even through code of others, such as a site's own fault or driver."""


class DirectChanges:
    """The changes that the tests of a run make by themselves."""

    def __init__(self, observer: Observer, permission: Permission, register: Register) -> None:
        """Prepare to check and undo the changes that a test makes through handles, without the fixture ``faults``."""
        self._observer = observer
        self._permission = permission
        self._register = register
        self._undos: list[DirectUndo] = []
        self._nodes: dict[int, str] = {}
        """The ``id`` of each object that can change a node → the node's name."""
        for node in observer.site.nodes:
            for part in (node, node.bmc, node.pdu, node.units, node.disk):
                self._nodes[id(part)] = node.name
        self.declared: Declared | None = None
        """The marker of the latest test, which also holds for its teardown; None if it isn't destructive."""
        self.touched = False
        """Whether the site must be healed for such a change."""

    @contextmanager
    def guarded(self) -> Iterator[None]:
        """Wrap each method in ``CHANGING`` with the check while the block runs, and restore it afterwards."""
        nodes = self._observer.site.nodes
        # ``CHANGING`` lists BMCs and PDUs by their base class, so we patch the drivers that this site uses
        drivers: dict[type, set[type]] = {
            Bmc: {type(node.bmc) for node in nodes if node.bmc is not None},
            Pdu: {type(node.pdu) for node in nodes if node.pdu is not None},
        }
        with ExitStack() as restore:
            for listed, methods in CHANGING.items():
                for kind in drivers.get(listed, {listed}):
                    for name, change in methods.items():
                        method = getattr(kind, name)
                        restore.callback(setattr, kind, name, method)
                        setattr(kind, name, self._guarded_method(method, f"{listed.__name__}.{name}", change))
            yield

    def undo(self) -> None:
        """Undo the changes that have an undo of their own. Raises HealFailed, and leaves the rest to ``pveha heal``."""
        undos = self._undos
        self._undos = []
        undo_all(self._observer, undos)

    def _guarded_method(self, method: Callable[..., Any], name: str, change: ChangeRule) -> Callable[..., Any]:
        """Return a wrapper that checks and records a test's call before it calls the method."""

        @wraps(method)
        def asking(handle: object, *values: Any, **named: Any) -> Any:
            if _is_called_by_a_test(inspect.currentframe()):
                arguments = signature(method).bind(handle, *values, **named).arguments
                self._admit(name, change, self._target(handle, arguments), arguments)
            return method(handle, *values, **named)

        return asking

    def _target(self, handle: object, arguments: Arguments) -> str:
        """Return the guest, node or storage that a call changes."""
        named = (arguments.get("sid"), getattr(handle, "sid", None), arguments.get("node"), arguments.get("storage"))
        target = self._nodes.get(id(handle)) or next(filter(None, named), "")
        return target.name if isinstance(target, Node) else str(target)

    def _admit(self, name: str, change: ChangeRule, target: str, arguments: Arguments) -> None:
        """Refuse the call, or put the run on the register and the call's undo into the journal."""
        observer = self._observer
        if self.declared is None:
            raise UnsafeTarget(
                f"{name} changes the cluster, and the test isn't marked destructive, so nothing was changed on "
                f"{target}; use the fixture faults in a test with the mark destructive (docs/reference/fixtures.md)"
            )
        self._permission.allow_change(self.declared, change.family, target or None)
        undo = change.undo(observer, target, arguments)
        self._register.opened()
        self.touched = True
        sid = arguments.get("sid")
        requested = [sid] if sid else []  # so that a change of that guest counts as ours
        observer.requested.update(requested)
        text = f"the test itself calls {name} on {target}"
        Note(text, requested=requested or None, undo=undo.to_json() if undo else None).write_to(observer.write)
        if undo:
            self._undos.append(undo)


def _is_called_by_a_test(guard: FrameType | None) -> bool:
    """Return whether the guarded method was called by a test's code, and not by this package or within a fault.

    ``guard`` is the frame of the method's wrapper.
    """
    callers = []  # their modules, the nearest first
    while guard is not None and (guard := guard.f_back) is not None:
        module = str(guard.f_globals.get("__name__"))
        if module.partition(".")[0] not in sys.stdlib_module_names:  # such as ExitStack, which only passes calls on
            callers.append(module)
    if not callers:
        return False
    nearest = callers[0]
    is_our_code = nearest.partition(".")[0] == _PACKAGE and ".suites." not in nearest  # a wheel has the suites inside
    return not is_our_code and not any(module.startswith(_FOR_FAULTS) for module in callers)
