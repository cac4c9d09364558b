"""Set the site up for a run's faults: create its test guests, and keep production off the node under test."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import HealFailed, PreflightRefused, PvehaError, StopAsked
from pytest_pveha.failover.evacuation import Evacuation
from pytest_pveha.handles.connect import guest_of
from pytest_pveha.handles.guest import Guests
from pytest_pveha.healing.site_as_found import heal_site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.state.addresses import Addresses
from pytest_pveha.observe.state.snapshot import Snapshot, take_with_retries
from pytest_pveha.passes import one_pass
from pytest_pveha.provision.creation import back_up, create
from pytest_pveha.provision.held_settings import hold, to_hold
from pytest_pveha.provision.own_guest import CONTENT_FILE
from pytest_pveha.provision.removal import remove
from pytest_pveha.provision.staged import Staged, bring_home
from pytest_pveha.record.kinds import TestClose, TestOpen
from pytest_pveha.run.ending import Ending
from pytest_pveha.run.evacuations import Evacuations
from pytest_pveha.run.heal_register import HealRegister
from pytest_pveha.run.run_journal import RunJournal
from pytest_pveha.run.run_plan import Staging
from pytest_pveha.scenario.measured_moves import MeasuredMoves
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.terms.finding import carrying, in_words
from pytest_pveha.terms.refusals import NOT_EMPTIED, refusal


class Stage:
    """What one run has set up. It keeps ``site.guests`` up to date: with test guests, without those it shut down."""

    def __init__(
        self,
        inventory: InventoryFile,
        staging: Staging,
        observer: Observer,
        run: str,
        journal: RunJournal,
        register: HealRegister,
        changed: Callable[[], None],
    ) -> None:
        """``changed`` is called when tests must leave the site in another state than before."""
        self._inventory, self._staging, self._observer, self._run = inventory, staging, observer, run
        self._journal, self._register, self._changed = journal, register, changed
        self._site = site = observer.site
        self._listed = site.guests, site.without_ha, site.services
        self._staged = Staged()
        self._failed: dict[str, PreflightRefused] = {}
        """Node → why it couldn't be emptied; "" → why there are no test guests. Nothing is tried twice."""
        self._steps = Counter[str]()
        self.addresses: Addresses | None = None
        self.way_home = 0.0
        """Seconds that it will take to bring production home, going by its way out."""

    def create_guests(self) -> None:
        """Create the test guests, once.

        Raises:
            PreflightRefused: that failed, now or before.
        """
        guests, observer = self._staging.guests, self._observer
        if guests and not self._staged.guests:
            with self._as(None):
                self._keep(Staged(guests))
                observer.tell("", f"creating test guests: {', '.join(guest.sid for guest in guests)}")
                try:
                    create(observer, guests, self._run, self._staging.to_move)
                    for guest in (guest for guest in guests if guest.sid in self._staging.to_back_up):
                        assert self._inventory.model.backup is not None
                        back_up(observer, guest, self._inventory.model.backup.storage, self._run)
                except PreflightRefused as error:
                    self._failed[""] = error
                else:
                    self._list_guests()
                    self._changed()
        if "" in self._failed:
            raise self._failed[""]

    def empty(self, node: str | None) -> None:
        """Have production everywhere but on that node; with None, have all of it at home.

        Raises:
            PreflightRefused: the node can't be emptied. Its guests are at home.
            HealFailed: guests couldn't be brought home.
        """
        if node in self._failed:
            raise self._failed[node]
        if node == (self._staged.emptied and self._staged.emptied.node):
            return
        self._return()
        try:
            if node is not None:
                self._leave(node)
        except StopAsked:
            raise
        except (PvehaError, AssertionError) as error:
            assert node is not None
            wrapped = refusal(NOT_EMPTIED, f"{node} couldn't be emptied: {error}")
            self._failed[node] = error if isinstance(error, PreflightRefused) else wrapped
            self._return()
        self._changed()
        if node in self._failed:
            raise self._failed[node]

    def clear(self, found: Snapshot) -> list[str]:
        """Bring production home, and remove the test guests. Return what had to be left, in words.

        Raises:
            HealFailed: that failed; `pveha heal` continues.
        """
        if self._staged == Staged():
            return []
        with self._observer.undeterred():
            self._return()
            left = remove(self._observer, self._staged.guests, self._run)
            self._site.guests = self._listed[0]
            heal_site(self._observer, found, self._inventory.model.objectives.settle)
            self._keep(Staged())
            self._register.closed()
        return left

    def _leave(self, node: str) -> None:
        site, began = self._site, self._site.clock.now().mono
        with one_pass(site.clock):
            evacuations = Evacuations(self._inventory, site, self._staging.guests)
            if reasons := evacuations.refusals(node):
                raise carrying(PreflightRefused(in_words(reasons, len(reasons))), *reasons)
            emptied = evacuations.of(node)
            settings = to_hold(site, emptied)
        self._keep(replace(self._staged, emptied=emptied, settings=settings))
        for setting in settings:
            hold(site, setting, node)
        if emptied.guests:
            title = f"The production guests leave {node}, and work on other nodes."
            with self._measured("evacuation", title, emptied) as measured, self._stoppable():
                measured.leave()
        self._list_guests(without=frozenset(emptied.shutdowns))
        self.way_home = (site.clock.now().mono - began) / SECOND

    def _return(self) -> None:
        if (emptied := self._staged.emptied) is None:
            return
        observer, within, is_home = self._observer, self._inventory.model.objectives.settle, False
        self._list_guests()
        with self._site.clock.shielded(), observer.undeterred():
            try:
                if emptied.guests:
                    title = f"The production guests return to {emptied.node}, and work there."
                    with self._measured("return", title, emptied) as measured:
                        bring_home(observer, self._staged, within)
                        is_home = True
                        measured.await_answers(emptied.guests)
            except HealFailed:
                raise
            except (PvehaError, AssertionError) as error:  # that is the step's verdict, and no reason to stay away
                observer.tell("", str(error))
            if not is_home:
                bring_home(observer, self._staged, within)
            self._keep(Staged(self._staged.guests))
        self.way_home = 0.0

    @contextmanager
    def _measured(self, kind: str, title: str, emptied: Evacuation) -> Iterator[MeasuredMoves]:
        """While open, guests move. The journal has that as a test of its own."""
        observer, error = self._observer, None
        self._steps[step := f"{kind}[{emptied.node}]"] += 1
        name = step if self._steps[step] == 1 else f"{kind}[{emptied.node}-{self._steps[step]}]"
        observer.tell("", f"{kind} of the production guests of {emptied.node}: {', '.join(emptied.guests)}")
        with self._as(name):
            TestOpen(name, title, {}, self.way_home, moves=True).write_to(observer.write)
            try:
                before, objectives = take_with_retries(observer), Objectives(self._inventory, kind)
                measured = MeasuredMoves(observer, self._run, emptied, before, objectives, self.addresses)
                with measured.watched():
                    yield measured
            except BaseException as caught:
                error = caught
                raise
            finally:
                ending = Ending.of(error)
                with suppress(PvehaError):  # a full disk ends the run
                    TestClose(ending.outcome, ending.error, ending.reason, ending.findings).write_to(observer.write)

    @contextmanager
    def _stoppable(self) -> Iterator[None]:
        """While open, `pveha stop` and the consent's end keep further guests from leaving."""

        def ask(_: View) -> None:
            if (why := self._register.stop_asked()) is not None:
                raise StopAsked(f"stopped: {why}; nothing more is broken")

        self._observer.add_listener(ask)
        try:
            yield
        finally:
            self._observer.remove_listener(ask)

    @contextmanager
    def _as(self, name: str | None) -> Iterator[None]:
        test, self._journal.test = self._journal.test, name
        try:
            yield
        finally:
            self._journal.test = test

    def _keep(self, staged: Staged) -> None:
        """Put the undo into the journal and on the nodes. One that grows needs a living supervisor."""
        if staged.emptied or not self._staged.guests:
            self._register.opened()
        staged.line.write_to(self._observer.write)
        self._staged = staged
        self._register.staged(staged.line if staged.guests else None)

    def _list_guests(self, without: frozenset[str] = frozenset()) -> None:
        (guests, others, services), site = self._listed, self._site
        own = [
            replace(guest_of(self._inventory, entry), test_guest=True, content_file=CONTENT_FILE)
            for entry in self._inventory.own
        ]
        site.guests = Guests([*own, *(guest for guest in guests if guest.sid not in without)])
        site.without_ha = tuple(guest for guest in others if guest.sid not in without)
        site.services = tuple(one for one in services if len({*one.members} - without) >= one.needs)
