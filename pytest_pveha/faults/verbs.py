"""Verbs: functions beside the faults' classes that suites call as methods of the fixture ``faults``.

A plan calls some of them in a dry run, to learn what they would refuse.
"""

from collections.abc import Callable, Collection, Hashable, Mapping
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple, Protocol

from pytest_pveha.faults.fault import Fault
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import parse_duration
from pytest_pveha.observe.condition import Condition
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.handle_arguments import takes_handles

Broken = AbstractContextManager[None]
"""Injects a fault when it is entered, and heals it at the end."""

TRIAL_LIMIT = 20.0
TRIAL_GRACE = 5.0
"""Seconds that a trial of a cut may last, and seconds after that until the nodes undo it themselves."""


class FaultScenario(Protocol):
    """What verbs need of a ``Scenario``."""

    @property
    def site(self) -> Site: ...

    @property
    def observer(self) -> Observer: ...

    @property
    def reached(self) -> Nodes:
        """All nodes except silent ones that an active fault took down."""

    def break_with(
        self,
        make: Callable[[str], Fault],
        kind: str,
        victims: tuple[str, ...],
        at_most: float,
        *,
        dies: bool = ...,
        grace: float = ...,
        trial: Callable[[str], Fault] | None = ...,
    ) -> Broken: ...

    def expect(self, condition: Condition, *, within: str) -> None:
        """Wait until the condition holds, and record that."""

    def hold(self, duration: str) -> None:
        """Watch the site for that long."""

    def hold_broken(self, duration: str) -> None:
        """Watch the site until that much time has passed since the present fault was injected."""


class Faults:
    """The fixture ``faults``. Each function with the decorator ``verb`` becomes a method."""

    def __init__(self, run: FaultScenario) -> None:
        self.run = run

    if TYPE_CHECKING:  # the stub of ``fixture`` names our own verbs; a site may add others

        def __getattr__(self, name: str) -> Callable[..., Any]: ...


def verb[Verb: Callable[..., object]](function: Verb) -> Verb:
    """Register a function as the method of ``faults`` that has its name. Its first argument is ``faults`` itself."""
    name = function.__name__
    if hasattr(Faults, name):
        raise ValueError(f"{function.__module__}.{name}: there is a faults.{name} already")
    setattr(Faults, name, takes_handles(function))
    return function


class PlannedTest(Protocol):
    """What a dry run may ask about its test."""

    @property
    def params(self) -> Mapping[str, Any]:
        """Its parameters, by name."""

    @property
    def role(self) -> str:
        """See ``SuiteTest.role``."""

    @property
    def fixtures(self) -> Collection[str]:
        """The names of its fixtures."""

    def marked(self, word: str) -> bool:
        """Return whether its mark ``needs`` has that argument."""


Target = Literal["cluster", "node", "guest", "storage", "disks", "path"]
"""What a plan passes to a verb after ``faults``: nothing, a node, a guest or a storage. For ``disks`` and ``path`` the
storage comes with the ``node`` that loses it, and for ``path`` with each ``link``."""


class DryRun(NamedTuple):
    """How a plan makes a fault as a test would, without injecting it."""

    make: Callable[..., Any]
    """Returns a context manager, as a verb does."""
    of: Target
    arguments: Mapping[str, Callable[[PlannedTest], Hashable]]
    """Reads each further argument from the test. If one is None, the dry run is left out."""


DRY_RUNS: Final[dict[str, DryRun]] = {}
"""Kind of fault → its dry run. A fault without one refuses only for what may change until its turn."""


def dry_run[Verb: Callable[..., object]](
    *kinds: str, of: Target, **arguments: Callable[[PlannedTest], Hashable]
) -> Callable[[Verb], Verb]:
    """Register a verb, or a function that calls verbs, as the dry run of these kinds of fault."""

    def register(make: Verb) -> Verb:
        DRY_RUNS.update(dict.fromkeys(kinds, DryRun(make, of, arguments)))
        return make

    return register


def in_force(faults: Faults, fault: Fault, victims: Collection[str], at_most: str, *, dies: bool = True) -> Broken:
    """Inject a fault that needs no tag, because it leaves nothing of ours on the nodes.

    Args:
        victims: the nodes, guests or storages that consent must include.
        at_most: the longest duration of the fault.
        dies: whether a victim may be reset. If not, a reset is harm.
    """
    return faults.run.break_with(lambda tag: fault, fault.kind, tuple(victims), parse_duration(at_most), dies=dies)
