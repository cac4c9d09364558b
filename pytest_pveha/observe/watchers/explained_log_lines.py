"""The log lines that a test's faults explain: each from its fault until the cluster has recovered from it."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from math import inf

from pytest_pveha.base.clock import SECOND
from pytest_pveha.observe.logs.bad_log_lines import Expected
from pytest_pveha.observe.observer import Observer, View

RESETS = 90.0
"""Seconds after a fault's healing in which its victim may still be reset, and that be noticed: a watchdog fires 70 s
after it was last fed (pve-ha-manager, watchdog-mux.c), and corosync misses a node within 8 s."""

SETTLES = 30.0
"""Seconds after the last node's return until nothing is written about it any more."""


@dataclass(slots=True, eq=False)
class _Cause:
    """A fault. Moments are epoch seconds of our clock."""

    news: tuple[Expected, ...]
    begin: float
    resets: float
    """Seconds after the healing in which a node may still be reset."""
    healed: float = inf
    whole: float = inf
    """When all nodes were seen to be members after the healing, and HA waited for none any more."""

    @property
    def end(self) -> float:
        return max(self.healed + self.resets, self.whole) + SETTLES


class Explained:
    """What the nodes' journals may say during one test, and when."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._always: list[Expected] = []
        self._causes: list[_Cause] = []

    def add(self, news: Iterable[Expected]) -> None:
        """Expect these lines during the whole test."""
        self._always += news

    @contextmanager
    def by_fault(self, news: Iterable[Expected], *, may_reset: bool = True) -> Iterator[None]:
        """Expect these log lines during the block, which holds a fault, and then until all nodes are members again.

        With ``may_reset``, a watchdog may still reset the victim just after the healing, so we expect them longer.
        """
        cause = _Cause(tuple(news), self._now(), RESETS if may_reset else 0.0)
        self._causes.append(cause)
        self._observer.add_listener(self._look)
        try:
            yield
        finally:
            cause.healed = self._now()

    def stop(self) -> None:
        """Look no longer whether the nodes are back."""
        self._observer.remove_listener(self._look)

    @property
    def news(self) -> tuple[Expected, ...]:
        """Every expected line, with the time in which it may be written."""
        limited = [replace(each, since=cause.begin, until=cause.end) for cause in self._causes for each in cause.news]
        return (*self._always, *limited)

    def _look(self, view: View) -> None:
        """Note for each healed fault when the cluster was whole again: quorate, with all nodes, and no fence due.

        ``cause.healed`` and ``cause.whole`` are moments, infinite until they have come. For ``cause.resets`` seconds
        after the healing, a node may still be reset.
        """
        if view.membership is None:
            return
        now = self._now()
        fence_due = view.manager is not None and {"unknown", "fence"} & {*view.manager.nodes.values()}
        is_whole = view.membership.quorate and all(view.membership.online.values()) and not fence_due
        for cause in self._causes:
            if is_whole and cause.healed < now < cause.whole:  # the first such look after the healing
                cause.whole = now
            elif not is_whole and now < cause.healed + cause.resets:
                cause.whole = inf  # a watchdog has reset the victim after the healing

    def _now(self) -> float:
        return self._observer.site.clock.now().utc / SECOND
