"""The fake site of all unit tests: a real ``Site`` and ``Observer`` whose handles give the answers that a test states.

    observer = fake_observer(cluster=dict(votes={"n1": 1}, processor=lambda node: PROCESSORS[node]))

An answer is a value to return, an error to raise, or a function. A function names only the parameters that it needs.
Names, parameters, calls and results must fit the real class. A question without an answer fails the test.
"""

import dis
import inspect
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from functools import cache
from types import UnionType
from typing import Any, NoReturn, Union, get_args, get_origin, get_type_hints

import pytest

from pytest_pveha.base.clock import SECOND, Clock, Deadline, Decided, Instant
from pytest_pveha.handles.backup.backups import Backups
from pytest_pveha.handles.backup.pbs import Pbs
from pytest_pveha.handles.backup.restored_guests import RestoredGuests
from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.ceph import Ceph
from pytest_pveha.handles.cluster.cluster import Cluster, Exchange, GuestRow, HaService, Lrm, Manager, Membership, Rules
from pytest_pveha.handles.guests.agent import Inside
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.replication import Replication
from pytest_pveha.handles.storage.storages import Storages
from pytest_pveha.handles.wire.pve_api import PveApi, Reply
from pytest_pveha.handles.wire.ssh import CommandResult, Ssh
from pytest_pveha.inventory.storage import Backup
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.questions import Contact
from pytest_pveha.terms import signatures

Answers = Mapping[str, Any]

NODES = ("n1", "n2", "n3")
EPOCH = 1_766_329_200
"""2025-12-21 15:00 UTC, when a manual clock starts."""


# --- stating answers -------------------------------------------------------------------------------------------------


def state[T](handle: T, /, **answers: Any) -> T:
    """Make the handle give these answers from now on, and return it. Its other methods stay as they are."""
    real: Any = getattr(handle, "_real", type(handle))
    members: dict[str, Any] = {"_real": real, "__slots__": ()}
    for name, answer in answers.items():
        member = inspect.getattr_static(real, name, None)
        if inspect.isfunction(member):
            members[name] = _method(member, answer)
        elif isinstance(member, property):
            members[name] = answer
        elif hasattr(real, name) or name in _attributes(real):
            object.__setattr__(handle, name, answer)
        else:
            raise TypeError(f"{real.__name__} has no attribute {name}")
    object.__setattr__(handle, "__class__", type(real.__name__, (type(handle),), members))
    return handle


def fake[T](real: type[T], /, **answers: Any) -> T:
    """Return an instance of that class or protocol that gives these answers and no others."""
    methods = inspect.getmembers(real, inspect.isfunction)
    unstated = {name: _unstated(method) for name, method in methods if not name.startswith("_")}
    handle: T = object.__new__(type(real.__name__, (real,), {**unstated, "_real": real}))
    return state(handle, **answers)


def methods(model: object, *names: str) -> dict[str, Any]:
    """Return these methods of a test's own object as answers, for a handle whose answers depend on each other."""
    return {name: getattr(model, name) for name in names}


def _unstated(real: Callable[..., Any]) -> Callable[..., NoReturn]:
    def method(self: object, /, *args: object, **kwargs: object) -> NoReturn:
        # no `except Exception` of the product catches this
        pytest.fail(f"the test states no answer to {real.__qualname__}{args}")

    return method


def _method(real: Callable[..., Any], answer: Any) -> Callable[..., Any]:
    signature = signatures.signature(real)
    wanted = signatures.signature(answer).parameters if callable(answer) else {}
    for name, parameter in wanted.items():
        if name not in signature.parameters and parameter.default is parameter.empty:
            raise TypeError(f"{real.__qualname__} has no parameter {name}")

    def checked(result: object) -> object:
        if not _fits(result, _returns(real)):
            pytest.fail(f"{real.__qualname__} returns {signature.return_annotation}, not {result!r}")
        return result

    def method(*args: object, **kwargs: object) -> object:
        call = signature.bind_partial(*args, **kwargs)
        call.apply_defaults()
        if missing := signature.parameters.keys() - call.arguments.keys() - {"deadline"}:
            raise TypeError(f"{real.__qualname__} was called without {', '.join(sorted(missing))}")
        if isinstance(answer, BaseException):
            raise answer
        if not callable(answer):
            return checked(answer)
        ours = signatures.signature(answer).bind_partial()
        ours.arguments.update({name: call.arguments.get(name) for name in wanted if name in signature.parameters})
        return checked(answer(*ours.args, **ours.kwargs))

    return method


@cache
def _attributes(real: type) -> frozenset[str]:
    """Return the attributes that the class and its bases declare, or that their constructors set."""
    constructors = [made for base in real.__mro__ if inspect.isfunction(made := vars(base).get("__init__"))]
    stored = {one.argval for made in constructors for one in dis.get_instructions(made) if one.opname == "STORE_ATTR"}
    return frozenset(stored.union(*map(signatures.annotations_of, real.__mro__)))


@cache
def _returns(method: Callable[..., Any]) -> Any:
    if hasattr(method, "__wrapped__"):  # such as a context manager, which is annotated as its generator
        return Any
    try:
        return get_type_hints(method).get("return", Any)
    except NameError:  # it names a class that is imported only for type checkers
        return Any


def _fits(value: Any, hint: Any) -> bool:
    """Return whether the value is of that type, as far as classes, unions and collections tell."""
    origin = get_origin(hint) or hint
    args = get_args(hint)
    if origin in (Union, UnionType):
        return any(_fits(value, one) for one in args)
    if origin is Any or not isinstance(origin, type) or getattr(origin, "_is_protocol", False):
        return True
    if not isinstance(value, (int, float) if origin is float else origin):
        return False
    if isinstance(value, Mapping) and len(args) == 2:
        return all(_fits(one, args[1]) for one in value.values())
    if isinstance(value, tuple) and origin is tuple and args and args[-1] is not ...:
        return len(value) == len(args) and all(map(_fits, value, args, strict=True))
    return not (args and isinstance(value, Collection)) or all(_fits(one, args[0]) for one in value)


# --- time ------------------------------------------------------------------------------------------------------------


@dataclass
class LateTask:
    """A task that runs in the thread that first joins it."""

    body: Callable[[], None] | None

    def wake(self) -> None:
        pass

    def join(self) -> None:
        body = self.body
        self.body = None
        if body is not None:
            body()


class ManualClock:
    """A clock that moves only when somebody sleeps or the test sets ``seconds``, its monotonic time.

    A task runs to its end as soon as it is spawned. With ``late_tasks`` it runs when it is joined.
    """

    simulated = False

    def __init__(self, seconds: float = 100, utc: float = EPOCH, *, late_tasks: bool = False) -> None:
        self.seconds = seconds
        self.tasks: list[LateTask] = []
        self.events: dict[float, Callable[[], object]] = {}
        """What happens once somebody sleeps until that second."""
        self._late_tasks = late_tasks
        self._offset = round(utc * SECOND) - round(seconds * SECOND)

    def now(self) -> Instant:
        mono = round(self.seconds * SECOND)
        return Instant(mono, mono + self._offset)

    def sleep(self, seconds: float) -> None:
        self.sleep_until(self.now().mono + round(seconds * SECOND))

    def sleep_until(self, mono: int) -> None:
        self.seconds = max(self.seconds, mono / SECOND)
        for second in [one for one in self.events if one <= self.seconds]:
            self.events.pop(second)()

    def deadline(self, seconds: float) -> Deadline:
        return Deadline(self, self.now().mono + round(seconds * SECOND))

    def spawn(self, name: str, body: Callable[[], None]) -> LateTask:
        self.tasks.append(task := LateTask(body))
        if not self._late_tasks:
            task.join()
        return task

    def guard(
        self, deadline: Deadline, abort: Callable[[], None], peers: Collection[int] = ()
    ) -> AbstractContextManager[None]:
        return nullcontext()

    def shielded(self) -> AbstractContextManager[None]:
        return nullcontext()

    def connected(self, pending: Mapping[int, int], until: int, known: Collection[int] = ()) -> dict[int, Decided]:
        pytest.fail("a fake site has no sockets")

    def interrupt(self) -> None:
        pytest.fail("a manual clock can't be interrupted")


NOW = ManualClock().now()
SOON = ManualClock().deadline(60)
ASKED = Exchange(NOW, NOW, "n1")


# --- values ----------------------------------------------------------------------------------------------------------


def guest(sid: str = "vm:101", preferred_node: str | None = None, **more: Any) -> Guest:
    """Return a guest of the inventory that has no probes."""
    return Guest(sid, "gold", preferred_node, (), **more)


def rows(*sids: str, node: str = "n1", **more: Any) -> dict[str, GuestRow]:
    """Return the cluster's list of these guests, which run on that node."""
    return {sid: replace(GuestRow(sid, "", node, "running", "started", 2**30), **more) for sid in sids}


def membership(*online: str, offline: Iterable[str] = (), quorate: bool = True) -> Membership:
    return Membership("prod", quorate, dict.fromkeys(online, True) | dict.fromkeys(offline, False), ASKED)


def manager(states: Mapping[str, str] | None = None, *, on: Iterable[str] = NODES, **more: Any) -> Manager:
    """Return the status of a healthy HA manager, with services in these states on the first node, which is master."""
    first, *_ = names = [*on] or ["n1"]
    services = {sid: HaService(word, first, word == "started") for sid, word in (states or {}).items()}
    lrms = dict.fromkeys(names, Lrm("active", "active", EPOCH))
    return replace(Manager(first, EPOCH, dict.fromkeys(names, "online"), services, lrms, True, ASKED), **more)


def printed(stdout: str | bytes = "", status: int = 0, stderr: str | bytes = "") -> CommandResult:
    """Return the result of a command over SSH."""
    out, err = (text.encode() if isinstance(text, str) else text for text in (stdout, stderr))
    return CommandResult(status, out, err, NOW, NOW)


def reply(value: object) -> Reply:
    return Reply(value, "n1", NOW, NOW)


# --- handles ---------------------------------------------------------------------------------------------------------


def fake_api(replies: Answers | None = None, /, **answers: Any) -> PveApi:
    """Return an API that gives these replies, by path."""
    if replies is not None:
        answers["get"] = lambda path: reply(replies[path])
    return fake(PveApi, **answers)


def fake_node(name: str = "n1", /, *, ssh: Any = None, bmc: Bmc | Answers | None = None, **answers: Any) -> Node:
    """Return a real node. ``ssh`` is the answer of ``Ssh.run``, which serves all methods that have no answer here."""
    connection = fake(Ssh) if ssh is None else fake(Ssh, run=ssh)
    controller = fake(Bmc, **bmc) if isinstance(bmc, Mapping) else bmc  # type: ignore[type-abstract]
    node = Node(name, connection, controller, ManualClock(), ())
    for part in ("disk", "units"):
        state(getattr(node, part), **answers.pop(part, {}))
    return state(node, **answers)


def fake_site(
    *,
    nodes: Iterable[Node | str] = NODES,
    guests: Iterable[Guest | str] = ("vm:101",),
    clock: Clock | None = None,
    api: PveApi | None = None,
    inside: Callable[[str, str], Inside] | Answers | None = None,
    **fields: Any,
) -> Site:
    """Return a quorate site whose guests HA has started on its first node.

    Args:
        api: serves all questions that have no answer; then the cluster has no default answers.
        inside: the answers of every guest's agent, or ``Site.inside`` itself.
        fields: other fields of ``Site``. For a handle, such as ``cluster``: its answers, or the handle itself.
    """
    members = Nodes(fake_node(one) if isinstance(one, str) else one for one in nodes)
    listed = Guests(guest(one) if isinstance(one, str) else one for one in guests)
    wire = api or fake_api()
    handles: dict[str, Any] = {
        "cluster": Cluster(wire) if api else state(Cluster(wire), **_healthy(members.names, listed.sids)),
        "ceph": Ceph(wire),
        "storages": Storages(wire),
        "replication": Replication(wire) if api else state(Replication(wire), jobs={}),
        "copies": RestoredGuests(wire),
    }
    if "backups" in fields:
        handles["backups"] = Backups(wire, Backup(storage="pbs1"))
    if "pbs" in fields:
        handles["pbs"] = Pbs(wire, "192.0.2.7", "main", "")
    for name, handle in handles.items():
        given = fields.get(name, {})
        fields[name] = state(handle, **given) if isinstance(given, Mapping) else given

    def agent(sid: str, node: str) -> Inside:
        if callable(inside):
            return inside(sid, node)
        return fake(Inside, sid=sid, node=node, **inside or {})  # type: ignore[type-abstract]

    fields.setdefault("declares_ceph", fields.pop("has_ceph", False))
    fields = {"name": "prod", "simulated": False, **fields}
    return Site(clock=clock or ManualClock(), nodes=members, guests=listed, inside=agent, **fields)


def _healthy(nodes: tuple[str, ...], sids: tuple[str, ...]) -> Answers:
    status = manager(dict.fromkeys(sids, "started"), on=nodes)
    return {
        "membership": membership(*nodes),
        "manager": status,
        "recent_tasks": (),
        "guests": rows(*sids, node=status.master),
        "ha_rules": Rules({}, None, {sid: {} for sid in sids}),
    }


class FakeObserver(Observer):
    """A real observer that keeps its journal lines and what it tells the terminal."""

    def __init__(self, site: Site, contact: Contact | None = None) -> None:
        self.lines: list[tuple[str, dict[str, Any]]] = []
        self.told: list[tuple[str, str]] = []
        super().__init__(
            site, lambda *line: self.lines.append(line), lambda *words: self.told.append(words), contact=contact
        )

    def written(self, kind: str) -> list[dict[str, Any]]:
        """Return the data of the lines of that kind."""
        return [data for its_kind, data in self.lines if its_kind == kind]


def fake_observer(
    *, seen: Mapping[str, str] | None = None, contact: Contact | None = None, **site: Any
) -> FakeObserver:
    """Return an observer of ``fake_site(**site)`` that has last seen these values, and has written nothing yet."""
    observer = FakeObserver(fake_site(**site), contact)
    now = observer.site.clock.now()
    for what, value in (seen or {}).items():
        observer.note(what, value, now, now, "api")
    observer.lines.clear()
    return observer
