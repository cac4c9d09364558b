"""Give guests without HA their earlier state after their node's boot.

The boot starts those with ``onboot``. So a guest that ran without it must be started, and one that was stopped with it
must be shut down.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from pytest_pveha.base.clock import READ, SECOND, Deadline
from pytest_pveha.base.errors import HealFailed, SiteError
from pytest_pveha.faults.repair_notes import Repair, Repairs
from pytest_pveha.handles.cluster.cluster import MAX_WORKERS
from pytest_pveha.handles.nodes import start_all, system
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.state.attribution import as_before_faults, as_people_left_it
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.observe.state.started_at_boot import shutdowns_after_boot, still_runs, without_ha
from pytest_pveha.terms.finding import some
from pytest_pveha.terms.placement import Placement

AGAIN = 60.0
"""Seconds between two requests for one guest."""

SHUTDOWNS = 5
"""How often a guest is asked to shut down: it may ignore that while it boots. Then it is left running."""

SOON = 5.0
AFTER_ERROR = 20.0
"""Seconds between two looks at a returned node during a test; the second if it didn't respond."""


class GuestsWithoutHa:
    """Starts and shuts down guests without HA until they are as found. What people did to them stays."""

    def __init__(self, observer: Observer, found: Snapshot) -> None:
        """``found`` is the state to restore. Nodes that have returned before now need nothing."""
        self._observer = observer
        self._found = found
        self._clock = observer.site.clock
        self._guests: dict[str, Placement] = {}
        """Guest without HA → the node and state to restore. ``follow_people`` fills it."""
        self.nodes: list[str] = []
        """The nodes that have such guests."""
        self.repairs = Repairs(observer)
        self._left_running: set[str] = set()
        """The guests that have ignored all our shutdowns, and ran at the last look."""
        self._next_request: dict[str, Deadline] = {}
        """Guest → when we may ask for its start or shutdown again."""
        self._requests = Counter[str]()
        """Guest → how often we have asked."""
        self._onboot_deadlines: dict[str, Deadline] = {}
        """Node that boots → by when its ``startall`` must have begun."""
        self._handled_returns = {node: observer.change(f"membership/{node}") for node in observer.site.nodes.names}
        """Node → its last return that needs nothing more."""
        self._next_look: dict[str, Deadline] = {}
        """Node that has returned → when to look at its guests again."""
        self.follow_people()

    def follow_people(self) -> None:
        """From now on, restore the guests as people had left them before the latest fault."""
        site = self._observer.site
        self._found = as_before_faults(self._observer, self._found)
        guests = without_ha(self._found) if site.cluster.proxmox else {}  # only the API starts or stops a guest
        self._guests = {sid: was for sid, was in guests.items() if was.node in site.nodes.names}
        self.nodes = sorted({was.node for was in self._guests.values()})

    def after_return(self, view: View) -> None:
        """Restore the guests of each node that has rejoined. Every poll calls this, so they return during the test."""
        if view.membership is None or not view.membership.quorate:
            return
        for node in self.nodes:
            rejoined = self._observer.change(f"membership/{node}")  # the earliest and latest moment of its return
            if rejoined is None or rejoined == self._handled_returns[node] or not view.membership.online.get(node):
                continue
            _, seen_back = rejoined
            is_too_early = self._clock.now().mono - seen_back < SOON * SECOND
            if is_too_early or (node in self._next_look and not self._next_look[node].expired()):
                continue
            try:
                # if nothing differs any more, this return is dealt with
                if not self.restore(node, held=self._not_to_start_yet()):
                    self._handled_returns[node] = rejoined
            except SiteError:
                self._next_look[node] = self._clock.deadline(AFTER_ERROR)
            else:
                self._next_look[node] = self._clock.deadline(SOON)

    def _not_to_start_yet(self) -> frozenset[str]:
        """Return the guests that we must not start yet, because the test would then measure our repair.

        Those are the members of the inventory's services, and all guests while one of its services or guests is down.
        """
        site = self._observer.site
        answers = self._observer.guest_answers
        running = [guest for guest in site.guests if Placement.of(self._found.guests.get(guest.sid)).state == "running"]
        if any(map(answers.silent, [*running, *(service.address for service in site.services)])):
            return frozenset(self._guests)
        return frozenset(sid for service in site.services for sid in service.members)

    def restore(self, node: str, held: frozenset[str] = frozenset()) -> list[str]:
        """Start or shut down the node's guests that differ, a few at a time. Describe each that still differs.

        Args:
            held: guests that mustn't be started yet.

        Raises:
            SiteError: the node doesn't respond or refuses a start, or the tasks can't be read.
        """
        if not self._has_booted(node):
            return [f"{node} is still starting or stopping its guests"]
        now = {sid: Placement(state, node) for sid, state in self._observer.site.cluster.guests_on(node).items()}
        self.repairs.look(replace(self._found, guests={sid: str(place) for sid, place in now.items()}))
        self._left_running.difference_update(now)
        differences = []
        request_count = 0
        for sid, was in self._differing(node, now):
            was_running = was.state == "running"
            must_wait = self._was_just_asked(sid) or request_count == MAX_WORKERS or (was_running and sid in held)
            if not must_wait:
                is_ours = self._start(sid, node) if was_running else self._shut_down(sid, node)
                if not is_ours:
                    continue
                request_count += 1
            differences.append(f"guest {sid}: {was} → {now[sid]}")
        return differences

    def require_none_left_running(self) -> None:
        """Raise HealFailed if a guest has ignored all our shutdowns. Waiting longer wouldn't stop it."""
        if rows := [still_runs(sid) for sid in sorted(self._left_running)]:
            raise HealFailed(
                f"the cluster is DIRTY: {some(rows)}. Stop it by hand, and switch its onboot off. "
                "Then type `pveha heal`. If it may keep running, type `pveha heal --accept`."
            )

    def _was_just_asked(self, sid: str) -> bool:
        return sid in self._next_request and not self._next_request[sid].expired()

    def shown_running(self, now: Snapshot) -> list[str]:
        """Describe the guests that we have just shut down, and that the cluster still lists as running.

        It learns of a stop with the node's next broadcast (pvestatd).
        """
        rows = []
        for sid, was in self._guests.items():
            is_shown_running = Placement.of(now.guests.get(sid)).state == "running"
            if was.state == "stopped" and self._was_just_asked(sid) and is_shown_running:
                rows.append(f"guest {sid}: {was} → {now.guests[sid]}")
        return rows

    def _has_booted(self, name: str) -> bool:
        """Return whether the node is up and has ended the start of its ``onboot`` guests, or will never begin it."""
        node = self._observer.site.nodes[name]
        if (state := system.state(node)) != system.STARTING:
            self._onboot_deadlines.pop(name, None)
            return state != system.STOPPING
        if (progress := start_all.state(node)) == "not begun":
            return self._onboot_deadlines.setdefault(name, self._clock.deadline(start_all.MOST_DELAY)).expired()
        return progress == "ended"

    def _differing(self, node: str, now: dict[str, Placement]) -> Iterator[tuple[str, Placement]]:
        """Yield the guests that are in the other state. Somebody may have moved one, or put it under HA."""
        for sid, was in self._guests.items():
            differs = was.node == node and now.get(sid, was) != was
            if differs and sid not in self._observer.left_to_others and not self._is_under_ha(sid):
                yield sid, was

    def _is_under_ha(self, sid: str) -> bool:
        """Return whether HA manages the guest now. The observer may remember a former service. Raises SiteError."""
        if Placement.of(self._observer.last(f"service/{sid}") or "ignored").state == "ignored":
            return False
        return self._observer.site.cluster.wanted().get(sid, "ignored") != "ignored"

    def _start(self, sid: str, node: str) -> bool:
        """Start the guest unless somebody stopped it. Return whether it is ours to restore.

        Raises:
            SiteError: we can't tell who has stopped it, or the node refuses the start.
        """
        found = self._found
        # ask who would be to blame for a site on which only this guest is stopped
        if_stopped = replace(found, guests=found.guests | {sid: str(Placement("stopped", node))})
        heal_target = as_people_left_it(self._observer, found, if_stopped)
        if sid in heal_target.unclear:
            raise SiteError(heal_target.why_unclear)
        if heal_target.site.guests[sid] != found.guests[sid]:  # a person has stopped it
            return False
        self._ask(sid, starting(sid, node))
        self._observer.site.cluster.start(sid, node, self._clock.deadline(READ))
        return True

    def _shut_down(self, sid: str, node: str) -> bool:
        """Ask the guest to shut down if the node's boot started it. Return whether we should go on waiting for that."""
        tasks = shutdowns_after_boot(self._observer, self._found, sid, node)
        if tasks is None:  # the boot didn't start it
            return False
        if any(task.took is None for task in tasks):  # a shutdown is under way
            return True
        # a guest that has ignored so many requests is left running
        if max(len(tasks), self._requests[sid]) >= SHUTDOWNS:
            self._left_running.add(sid)
            return False
        self._ask(sid, _shutting_down(sid, node))
        with self._observer.tolerating(f"that counts as a try to shut {sid} down", SiteError):
            self._observer.site.cluster.shut_down(sid, node, self._clock.deadline(READ))
        return True

    def _ask(self, sid: str, repair: Repair) -> None:
        self._next_request[sid] = self._clock.deadline(AGAIN)
        self._requests[sid] += 1
        self.repairs.ask(repair)


def starting(sid: str, node: str) -> Repair:
    """Return the repair of a guest that ran, and is stopped."""
    return Repair(
        f"{sid} was stopped on {node}, so it was started",
        f"{sid} could not be started",
        lambda now: Placement.of(now.guests.get(sid, "")).state == "running",
        sid,
    )


def _shutting_down(sid: str, node: str) -> Repair:
    return Repair(
        f"{sid} was stopped before, and started with {node} (onboot), so it was shut down",
        f"{sid} could not be shut down",
        lambda now: Placement.of(now.guests.get(sid, "")).state == "stopped",
        sid,
    )
