"""The site's own update as a test: everything is watched, and nothing is injected or repaired.

It has no session, register or dead-men, so there is nothing that this run or a later one could undo.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, NotMet, SiteError
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.judge import downtime, write_stall
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import AuditLine, Seen, UpdateLine
from pytest_pveha.observe.answer import Answer, cant_tell, no, unless, wrong, yes
from pytest_pveha.observe.audits.guests import STUCK
from pytest_pveha.observe.condition import Condition, ask, wait_until
from pytest_pveha.observe.logs.shutdowns import how_it_ended
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.addresses import Addresses
from pytest_pveha.observe.state.snapshot import Snapshot, take
from pytest_pveha.readiness.after_each_test import NOT_AS_READY, RepeatedChecks
from pytest_pveha.readiness.releases import HALF_UPGRADED, warnings_of
from pytest_pveha.scenario.audits import LEFT_IN_GUEST
from pytest_pveha.scenario.claims import Claims
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.watch import Watch
from pytest_pveha.terms.finding import Code, Finding, define
from pytest_pveha.terms.levels import Levels
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.tasks import MIGRATIONS, START_ALL, STOP_ALL
from pytest_pveha.terms.updates import RESET, UNKNOWN

TITLE: Final = "The guests stay within their objectives during the update, and the cluster is whole again afterwards."

EVERY: Final = 2.0
"""Seconds between two looks at the cluster."""
QUIET: Final = 30
"""Seconds for which the site must be at rest before the watch ends. `reboot` returns before its node goes down."""

_AS_READY: Final = "The cluster is as ready as before the update"
_AT_REST: Final = ("started", "stopped", "disabled", "ignored")
_NOT_STOPPED: Final = ("running", "unknown")
_GOING: Final = ("restart", "shutdown")
"""The modes of an LRM that ends, alone or with its node (pve-ha-manager 5.2, LRM.pm, shutdown_request)."""

NODE_MISSING: Final = define(
    "node-missing-after-update",
    "{subject} is not back in the cluster after the update",
    "Look at the node's console; if it runs, type “pvecm status” there",
)
GUEST_SILENT: Final = define(
    "guest-down-after-update",
    "{subject} responded before the update, and doesn't after it",
    "Read the guest's last start task and its console; a guest without HA needs “Start at boot”",
)
GUEST_STOPPED: Final = define(
    "guest-stopped-after-update",
    "{subject} ran before the update, and is {state} after it",
    "Start it; a guest without HA needs “Start at boot”",
)
WAS_RESET: Final = define(
    "reset-during-update",
    "{subject} was reset during the update, instead of shutting down",
    "Run “journalctl -b -1 -e” on {subject}; if its watchdog expired, look for a restart of corosync or the network",
)
UNSEEN_SHUTDOWN: Final = define(
    "shutdown-not-seen",
    "we can't tell whether {subject} shut down cleanly, so its reboot doesn't count as tested",
    "Run “journalctl -b -1 -e” on {subject}; if that boot is missing, set Storage=persistent in journald.conf",
    "warning",
)


class Update:
    """Watches the site from before an update until it is at rest again."""

    def __init__(self, observer: Observer, run: str, before: Snapshot, objectives: Objectives, levels: Levels) -> None:
        """Remember which guests run, and which readiness checks pass, before the update. ``before`` is the site now."""
        self._observer = observer
        self._site = site = observer.site
        self._before = before
        self._objectives = objectives
        places = {sid: Placement.of(place) for sid, place in sorted(before.guests.items())}
        self._running = {sid: place.node for sid, place in places.items() if place.state == "running"}
        """The id of each guest that runs before the update → its node."""
        self._guests = [guest for guest in (*site.guests, *site.without_ha) if guest.sid in self._running]
        self._probed = Guests(guest for guest in self._guests if guest.probes or guest.asked_slowly)
        self._responded: list[Guest] = []
        """The guests and the services' addresses that responded before the update."""
        self._checks = RepeatedChecks(observer, levels, since="the update")
        self._watch = Watch(observer, run, before, objectives, Addresses(observer, self._running))
        self._program = ""
        """The program that makes the update; empty without a command."""
        self._quiet_since: int | None = None
        """Since when the cluster has been whole, with no work under way (mono ns)."""

    @contextmanager
    def watched(self, lines: Callable[[], Sequence[Line]]) -> Iterator[None]:
        """Take a baseline, and then probe the whole site fast during the block. At the end, audit the reboots.

        Args:
            lines: returns the journal so far.
        """
        watch = self._watch
        clock = self._site.clock
        # forgets all earlier readings, so that the journal gets each value anew
        self._observer.afresh("")
        try:
            watch.add(self._probed, self._site.nodes)
            watch.for_moves(self._site.guests.sids)
            with watch.fast():
                self._observer.look()
                watch.take_baseline()
                answers = self._observer.guest_answers
                asked = [*self._probed, *(service.address for service in self._site.services)]
                self._responded = [guest for guest in asked if not answers.silent(guest)]
                yield
        finally:
            with clock.shielded(), ExitStack() as ending:  # an error of one step doesn't keep the others from running
                ending.callback(self._clear_canaries)
                ending.callback(lambda: self._audit_shutdowns(lines()))
                ending.callback(watch.stop)
                ending.callback(watch.note_tasks, ())
                ending.callback(watch.ledger.stop)

    def begins(self, program: str) -> None:
        """Write that the update begins; ``program`` is empty if there is no command."""
        self._program = program
        UpdateLine(program).write_to(self._observer.write)

    def look(self) -> None:
        """Look at the cluster, and let a moment pass."""
        with self._observer.watching():
            self._observer.look()
            self._site.clock.sleep(EVERY)

    def ended(self, exit_code: int | None) -> None:
        """Write that the update has ended, with the exit code of its command."""
        UpdateLine(self._program, ended=True, exit_code=exit_code).write_to(self._observer.write)

    def settle(self) -> None:
        """Wait until the site is at rest, for at most ``objectives.settle``."""
        with suppress(NotMet, CantTell):  # ``conclude`` says what is missing
            resting = Condition("the cluster is at rest", self._at_rest, closely=True)
            wait_until(resting, self._objectives.settle + QUIET, self._observer, every=EVERY)

    def conclude(self, *, waited: bool) -> None:
        """Write whether the site is whole, and claim the objectives.

        Args:
            waited: the site has had its time. Otherwise what is missing may still come, so we can't tell.
        """
        whole = ask(self._whole, self._observer)
        if not waited and whole.verdict == "no":
            whole = cant_tell(f"the watch ended before the cluster was at rest: {whole.saw}")
        self._audit("whole", "The cluster is whole again", NODE_MISSING, whole)
        running = ask(self._still_run, self._observer)
        if not waited and running.verdict == "no":
            running = cant_tell(f"the watch ended before the cluster was at rest: {running.saw}")
        self._audit("running", "Each guest runs that ran before", GUEST_STOPPED, running)
        if found := list(warnings_of(self._site.versions())):
            self._audit("releases", "The nodes' releases fit", HALF_UPGRADED, wrong(*found))
        claims = Claims(self._observer)
        if self._probed:
            claims.claim(downtime(self._probed), at_most=self._objectives.planned)
        claims.claim(write_stall(self._guests), at_most=self._objectives.write_stall)

    def check_again(self) -> None:
        """Write whether the readiness checks pass that passed before. Each gets its time for that."""
        with suppress(SiteError):  # the checks say what doesn't respond
            take(self._observer)  # the snapshot records the nodes' present boot ids
        self._audit("ready", _AS_READY, NOT_AS_READY, self._checks.after_test())

    def not_checked(self) -> None:
        """Write that there was no time for the readiness checks."""
        self._audit("ready", _AS_READY, NOT_AS_READY, cant_tell("a signal ended the watch before these checks"))

    def _at_rest(self, observer: Observer) -> Answer:
        """Say whether the cluster has been whole, with no work under way, for ``QUIET`` seconds."""
        now = observer.site.clock.now().mono
        # any early return starts the quiet time anew
        since = self._quiet_since
        self._quiet_since = None
        whole = self._whole(observer)
        if whole.findings:
            return no(f"not yet back: {', '.join(dict.fromkeys(finding.subject for finding in whole.findings))}")
        if whole.verdict != "yes":
            return whole
        if busy := self._under_way():
            return no(busy)
        self._quiet_since = now if since is None else since
        return yes("it is") if now - self._quiet_since >= QUIET * SECOND else no(f"it must stay so for {QUIET} s")

    def _under_way(self) -> str:
        """Return the shutdowns, starts and migrations that haven't ended; empty if there are none."""
        cluster = self._site.cluster
        if not cluster.proxmox:
            return ""
        manager = cluster.manager()
        online = cluster.membership().online
        lrms = {node: lrm for node, lrm in manager.lrms.items() if online.get(node)}
        going = [f"the LRM of {node} ends" for node, lrm in lrms.items() if lrm.mode in _GOING]
        tasks = [
            f"the task {task.type} runs on {task.node}"
            for task in cluster.running_tasks()
            if task.type in (STOP_ALL, START_ALL, *MIGRATIONS) and online.get(task.node)
        ]
        return ", ".join([*going, *tasks])

    def _whole(self, observer: Observer) -> Answer:
        """Say whether each node is back, HA has no service on its way, and each guest responds that did before."""
        view = observer.look()
        if view.membership is None or not view.whole:
            return cant_tell(view.trouble)
        if not view.membership.quorate:  # such a node calls all others offline
            return no("the node that answers has no quorum") if self._before.quorate else cant_tell("no quorum")
        online = view.membership.online
        services = view.manager.services if view.manager else {}
        were_online = [node for node, state in self._before.nodes.items() if state != "offline"]
        findings = [NODE_MISSING(node) for node in were_online if not online.get(node)]
        for guest in self._responded:
            if observer.guest_answers.silent(guest):
                findings.append(GUEST_SILENT(guest.sid, observer.guest_answers.trouble(guest)))
        for sid, row in sorted(services.items()):
            state_before = Placement.of(self._before.services.get(sid)).state
            if row.state not in (*_AT_REST, state_before):
                findings.append(STUCK(sid, state=row.state))
        return unless(findings, yes("each node is back, and each guest responds that did before"))

    def _still_run(self, observer: Observer) -> Answer:
        """Say whether the guests without probes run. One that somebody has deleted needn't."""
        rows = observer.site.cluster.guests()
        probed = set(self._probed.sids)
        states = {sid: rows[sid].status for sid in self._running if sid in rows and sid not in probed}
        stopped = [GUEST_STOPPED(sid, state=state) for sid, state in states.items() if state not in _NOT_STOPPED]
        unknown = [sid for sid, state in states.items() if state == "unknown"]
        if unknown and not stopped:
            return cant_tell(f"the cluster doesn't know the state of {', '.join(unknown)}")
        return unless(stopped, yes("each guest without probes runs that ran before"))

    def _audit_shutdowns(self, lines: Sequence[Line]) -> None:
        """Record for each reboot in the journal whether the node shut down cleanly, and audit that none was reset."""
        findings: list[Finding] = []
        boots = [seen for _, seen in of_kind(list(lines), Seen) if seen.what.startswith("boots/")]
        for boot in boots:
            node = self._site.nodes[boot.what.removeprefix("boots/")]
            how, saw = how_it_ended(node, boot.old or "", self._site.clock)
            seen = Seen(f"shutdown/{node.name}", boot.old, how, boot.low, boot.high, f"journal {node.name}")
            seen.write_to(self._observer.write)
            if how == RESET:
                findings.append(WAS_RESET(node.name, saw))
            elif how == UNKNOWN:
                findings.append(UNSEEN_SHUTDOWN(node.name, saw))
        if boots:
            answer = unless(findings, yes("each node that rebooted had shut down cleanly"))
            self._audit("shutdowns", "No node was reset", WAS_RESET, answer)

    def _clear_canaries(self) -> None:
        if left := [LEFT_IN_GUEST(sid, why) for sid, why in self._watch.ledger.clear().items()]:
            self._audit("canaries", "Our test writer is gone", LEFT_IN_GUEST, unless(left, yes("it is gone")))

    def _audit(self, name: str, title: str, code: Code, answer: Answer) -> None:
        if answer.verdict != "not_there":
            AuditLine(name, answer.verdict, answer.saw, answer.found(code, title)).write_to(self._observer.write)
