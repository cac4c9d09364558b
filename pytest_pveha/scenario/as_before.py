"""What held before the first fault of a run, and must hold again after each destructive test."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress

from pytest_pveha.errors import CantTell, NotMet, SiteError
from pytest_pveha.handles.guest import Guest, Guests
from pytest_pveha.observe.answer import Answer, cant_tell, no, together
from pytest_pveha.observe.audits import Scene
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import same_guest
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.readiness.again import EVERY, RepeatedChecks
from pytest_pveha.scenario.returned_nodes import SameNodes

STARTS = 120.0
"""Seconds that guests get together until their applications and clocks are right."""

BOOTS = 600.0
"""The same if one of them has no probe, so that nobody has waited for its boot yet."""


class Baseline:
    """The readiness checks that passed, the sizes of the nodes, and the marks of the guests."""

    def __init__(self, observer: Observer, running: Iterable[str] = ()) -> None:
        """Ask the site. ``running`` are all guests that run; of VMs outside the inventory only the agent is asked."""
        self._observer = observer
        self.checks = RepeatedChecks(observer)
        self.nodes = SameNodes(observer)
        named = observer.site.guests
        others = [sid for sid in running if sid.startswith("vm:") and sid not in named.sids]
        self._guests = Guests([*named, *(Guest(sid, "", None, ()) for sid in others)])
        self._marks = same_guest.read_marks(observer, self._guests)

    def moved(self, before: Snapshot) -> dict[str, str]:
        """Return the guests that HA was last seen to run on another node than ``before``, with that node."""
        places = {}
        for sid in self._guests.sids:
            state, _, node = (self._observer.last(f"service/{sid}") or "").partition("@")
            if state == "started" and before.services.get(sid) != f"started@{node}":
                places[sid] = node
        return places

    def elsewhere(self, places: Mapping[str, str]) -> dict[str, Answer]:
        """Return those of the guests that aren't the same on these nodes. At home they may be the same again.

        Guests that don't answer are left to the rules for every test.
        """
        answers = self._compare(places, good=("yes", "cant_tell"))
        return {sid: no(f"on {places[sid]} {answer.saw}") for sid, answer in answers.items() if answer.verdict == "no"}

    def guests(self, scene: Scene, *earlier: Mapping[str, Answer]) -> Answer:
        """Say whether the guests that run are the same, and work.

        Writes for each that was started anew what can't be observed: the report lists that as not proven.

        Args:
            earlier: what was found wrong with guests during the test.
        """
        try:
            running, restarted = scene.running(), scene.restarted()
        except SiteError as error:
            return cant_tell(str(error))
        for guest in self._guests:
            if guest.sid in restarted and (missing := same_guest.unobserved(guest, self._marks[guest.sid])):
                line = {"condition": f"identity of {guest.sid} after its restart", "within": 0.0}
                saw = f"not observed: {missing}"
                self._observer.write("expect", {**line, "low": None, "high": None, "outcome": "not_there", "saw": saw})
        # agents that the inventory doesn't name are only asked after a restart: there may be a thousand
        watched = {guest.sid for guest in self._guests if guest.pages or guest.agent or guest.canary}
        running = {sid: node for sid, node in running.items() if sid in watched or sid in restarted}
        answers = self._compare(running, good=("yes",))
        changed = [guest for guest in self._guests if guest.sid in answers.keys() - restarted.keys()]
        changed = [guest for guest in changed if answers[guest.sid].verdict == "no"]
        for guest in changed:
            answers[guest.sid] = cant_tell(
                f"{answers[guest.sid].saw}; it kept running, so its owners may have done that"
            )
        if changed:
            self._marks |= same_guest.read_marks(self._observer, changed)
        for sid, answer in (item for found in earlier for item in found.items()):
            other = answers.get(sid)
            if other is None or other.verdict != "no":
                answers[sid] = answer
            elif other.saw not in answer.saw:
                answers[sid] = no(f"{other.saw}; {answer.saw}")
        return together(answers, f"{len(answers)} guests are the same")

    def _compare(self, places: Mapping[str, str], good: tuple[str, ...]) -> dict[str, Answer]:
        """Compare these guests, each on its node, with their marks. Wait a while for those without a good answer."""
        guests = [guest for guest in self._guests if guest.sid in places]
        answers: dict[str, Answer] = {}

        def compare(observer: Observer) -> Answer:
            for guest in guests:
                if guest.sid not in answers or answers[guest.sid].verdict not in good:
                    answers[guest.sid] = same_guest.compare(observer, guest, places[guest.sid], self._marks[guest.sid])
            return together({sid: answer for sid, answer in answers.items() if answer.verdict not in good}, "they are")

        if compare(self._observer).verdict != "yes":
            silent = [guest for guest in guests if answers[guest.sid].verdict not in ("no", *good)]
            within = STARTS if all(guest.probes for guest in silent) else BOOTS
            with suppress(NotMet, CantTell):
                wait_until(Condition("guests are the same as before", compare), within, self._observer, every=EVERY)
        return answers
