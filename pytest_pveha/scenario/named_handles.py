"""Find the guests, nodes and OSDs that a test names by their ids, numbers or names."""

import re
from collections.abc import Callable, Collection, Iterator
from typing import Any, Final

from pytest_pveha.base.errors import UsageError
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.observer import Observer
from pytest_pveha.scenario.ceph import osds_on
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.handle_arguments import GUEST, NODE, OSD, Wanted
from pytest_pveha.terms.similar_names import closest

_KINDS: Final = {Guest: GUEST, Guests: GUEST, Node: NODE, Nodes: NODE, OsdDaemon: OSD}
_LISTS: Final = (list, tuple, set, frozenset, Nodes, Iterator)
_EXAMPLES: Final = {GUEST: "guests.on(victim)", NODE: "victim", OSD: "ceph.osds_of(victim)[0]"}
_MOST_LISTED: Final = 30


class NamedHandles:
    """Converts the arguments of one test; see ``terms/handle_arguments.py``."""

    def __init__(self, observer: Observer, inventory: InventoryFile, has_broken: Callable[[], bool]) -> None:
        """``has_broken`` returns whether the test has injected a fault."""
        self._observer = observer
        self._inventory = inventory
        self._has_broken = has_broken
        self._osds: dict[str, OsdDaemon] = {}
        """Each OSD as the test first saw it. Only that tells later whether it has restarted."""

    def find(self, argument: object, wanted: Wanted) -> Collection[Any] | None:
        """Return the handles that the argument names; None for a type that we don't know."""
        if not isinstance(argument, (str, int, *_KINDS, *_LISTS)):
            return None
        handles = [self._handle(member, wanted) for member in _flattened(argument)]
        if isinstance(argument, Guests | Nodes):  # a subclass may know more than its members
            return argument
        kinds = {kind_of(type(handle)) for handle in handles} or set(wanted.kinds)
        if kinds == {GUEST}:
            return Guests(handles)
        if kinds == {NODE} and len(set(handles)) == len(handles):  # Nodes would drop a repetition
            return Nodes(handles)
        return handles

    def _handle(self, member: object, wanted: Wanted) -> Any:
        """Return the node, guest or OSD that a name or number stands for. A handle is only checked for its kind."""
        if not isinstance(member, str | int):
            require_kind(type(member), wanted)
            if isinstance(member, OsdDaemon):
                self._osds.setdefault(member.name, member)
            return member

        site = self._observer.site
        name = id_in_inventory(member, wanted.kinds, self._inventory)
        if name is None:
            return self._osd(member)
        if name in site.nodes:
            return site.nodes[name]
        return Guests((*site.guests, *site.without_ha))[name]

    def _osd(self, key: str | int) -> OsdDaemon:
        """Return the OSD with that number or name. Ceph is asked only before the first fault, which may hide OSDs."""
        name = f"osd.{str(key).removeprefix('osd.')}"
        if name not in self._osds and self._has_broken():
            raise UsageError(f"{name} must be read before the fault. Write `osd = ceph.osds_of(victim)[0]` there")
        if name not in self._osds:
            for node in self._observer.site.nodes:
                for osd in osds_on(self._observer, node):
                    self._osds.setdefault(osd.name, osd)
        if name not in self._osds:
            raise UsageError(f"Ceph has no {name} that is up and in; it has {_listed(name, self._osds)}")
        return self._osds[name]


def kind_of(cls: type) -> str | None:
    """Return whether the class holds guests, nodes or an OSD; None for any other."""
    return next((kind for handle, kind in _KINDS.items() if issubclass(cls, handle)), None)


def require_kind(cls: type, wanted: Wanted) -> None:
    """Raise UsageError if the class holds another kind of handle than is wanted."""
    kind = kind_of(cls)
    if kind is not None and kind not in wanted.kinds:
        example = _EXAMPLES[wanted.kinds[0]]
        raise UsageError(f"it takes {'s or '.join(wanted.kinds)}s here, not {kind}s. Write, for example, `{example}`")


def no_handles(source: str, wanted: Wanted) -> UsageError:
    """Return the error for an argument with that source code, which is neither a handle nor a name."""
    kind = wanted.kinds[0]
    fixture = {GUEST: "the fixture `guests`, or ", NODE: "the fixture `nodes`, or "}.get(kind, "")
    return UsageError(f"it takes {kind}s here, and `{source}` gives none. Use {fixture}`{_EXAMPLES[kind]}`")


def id_in_inventory(key: str | int, kinds: Collection[str], inventory: InventoryFile) -> str | None:
    """Return the node's name or the guest's id that the key stands for; None for an OSD, which only Ceph knows.

    Raises:
        UsageError: the key names nothing of these kinds.
    """
    text = str(key)
    known: list[str] = []
    if OSD in kinds and re.fullmatch(r"(osd\.)?\d+", text):
        return None
    if NODE in kinds:
        if text in inventory.model.nodes:
            return text
        known += inventory.model.nodes
    if GUEST in kinds:
        guests = (*inventory.model.guests, *inventory.own)
        by_id = [guest.id for guest in guests if text in (guest.id, GuestId.of(guest.id).number)]
        by_name = [guest.id for guest in guests if guest.name == text]
        matches = by_id or by_name
        if len(matches) == 1:
            return matches[0]
        if by_name:
            raise UsageError(f"{', '.join(by_name)} have the same name {text}. Write the id")
        known += [guest.id for guest in guests]
    if not known and OSD in kinds:
        raise UsageError(f'{text} is no OSD. Write its number, "osd.0", or `ceph.osds_of(victim)[0]`')
    raise UsageError(not_in_inventory(text, " or ".join(kinds), known))


def not_in_inventory(name: str, kind: str, known: Collection[str]) -> str:
    """Say that the inventory lacks this guest or node, and which it has."""
    return f"the inventory has no {kind} {name}; it has {_listed(name, known)}"


def _listed(guess: str, names: Collection[str]) -> str:
    """Return the names with the closest first, and only the beginning of a long list."""
    ordered = list(dict.fromkeys([*closest(guess, names), *names]))
    more = f" and {len(ordered) - _MOST_LISTED} more" if len(ordered) > _MOST_LISTED else ""
    return f"{', '.join(ordered[:_MOST_LISTED]) or 'none'}{more}"


def _flattened(argument: object) -> Iterator[object]:
    if isinstance(argument, _LISTS) and not hasattr(argument, "_fields"):  # a named tuple is one thing
        for member in argument:
            yield from _flattened(member)
    else:
        yield argument
