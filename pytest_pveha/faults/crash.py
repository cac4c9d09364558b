"""Crash a node's kernel, or kill or freeze the daemons that feed its watchdog.

The node's own watchdog should reset it, which also heals the fault. If the node doesn't return, we or other nodes reset
it; see ``resets``.
"""

from dataclasses import dataclass

from pytest_pveha.base.clock import READ, SECOND, Deadline
from pytest_pveha.base.errors import RuledOut, SiteError, Unreachable
from pytest_pveha.faults.expected_log_lines import BOOTS, CUT_OFF, FENCED, NODE_LOST, News
from pytest_pveha.faults.fault import Act, Danger, DeadMan, Fault, Reach, Undo
from pytest_pveha.faults.prerequisites import Prerequisites, at_its_bmc
from pytest_pveha.faults.process import serves_logins
from pytest_pveha.faults.resets import (
    LAST_WORD,
    RESET_ITSELF,
    SYSRQ,
    check_reset,
    is_lost,
    mark,
    reset_at,
    reset_by_others,
    reset_node,
    reset_silent_node,
    takes_sysrq,
)
from pytest_pveha.faults.verbs import Broken, Faults, dry_run, verb
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes import watchdog
from pytest_pveha.handles.nodes.units import bare
from pytest_pveha.handles.shell import all_of, into, quote
from pytest_pveha.inventory import parse_duration
from pytest_pveha.inventory.power import means_of
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.life import answers, booted_anew
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.operator import ask_operator
from pytest_pveha.observe.site_facts.boots import boot_time
from pytest_pveha.terms.packages import SYSTEMD_RUN
from pytest_pveha.terms.placement import seen_name
from pytest_pveha.terms.refusals import ALREADY_DOWN, SITE_UNREADABLE, WATCHDOG_UNARMED, refusal

_RESETS_ITSELF_WITHIN = 120.0
"""Seconds within which a watchdog has reset its node: HA relies on that for fencing."""

LRM_ROUND = 15.0
"""Seconds within which an active LRM writes its status (a round takes 10 s)."""

GIVES_UP = 15.0
"""Seconds after the daemons continue in which a watchdog may still reset the node (its own timeout is 10 s)."""

MUX = "watchdog-mux"
HA_USERLAND = (
    MUX, "corosync", "pve-ha-lrm", "pve-ha-crm", "pvestatd", "pvescheduler", "pvedaemon", "pveproxy",
)  # fmt: skip
"""Daemons that a hang freezes: all by which the cluster hears of the node, and watchdog-mux. sshd, systemd and
pve-cluster (which holds our SSH keys) keep running, so that we can look at the node, and it can continue the others."""

LOOKS = 3
"""How often a node must be silent before it counts as silent."""


@dataclass(frozen=True, slots=True)
class KernelCrash(Fault):
    """Make a node's kernel panic.

    Blast radius: the node and its guests. Undo: the node restarts by itself, or we reset it.
    Source: kernel docs admin-guide/sysrq, command ``c``. Root may always write it, whatever kernel.sysrq says.
    """

    kind = "kernel-crash"
    family = "process"
    danger = Danger.POWER
    prerequisites = Prerequisites(switched=reset_at)
    undo = "if it does not come back, reset the node, or switch it off and on: ipmitool … chassis power reset"
    takes = 600.0
    news = News(on_victims=("crashed", *BOOTS), anywhere=NODE_LOST, about_victims=FENCED)
    may_reset = True
    bites_when_seen = True
    ends_feeding = True

    tag: str
    node: str
    returns: bool
    """Whether the node restarts after a panic, by kernel.panic or a hardware watchdog."""

    @property
    def reach(self) -> Reach:
        return Reach(frozenset({self.node}), act=Act(resets=frozenset({self.node})))

    def summon(self, observer: Observer) -> None:
        """Ask the operator to stand by if nothing else would restart the node."""
        node = observer.site.nodes[self.node]
        if not self.returns and node.operator is not None and means_of(node) == "operator":
            text = f"go to {self.node}, which will crash and need a reset; touch nothing, and say when you stand there."
            # the tag is pveha-RUN-FAULT, and a question's name begins with the fault's
            ask_operator(observer, f"{self.tag.split('-', 2)[2]}-ready", text, node.operator)

    def preflight(self, observer: Observer) -> None:
        """Refuse unless the node can be crashed by sysrq, its watchdog is armed, and something would restart it."""
        node = observer.site.nodes[self.node]
        if not self.returns and means_of(node) == "none":
            raise RuledOut(
                f"{self.node} would stay dark after a crash: its kernel.panic is 0, its watchdog is softdog, and the "
                f"inventory has no bmc, pdu or operator for it; type `sysctl kernel.panic=10` there"
            )
        _preflight(observer, self.node)
        if not takes_sysrq(observer, node):
            raise RuledOut(f"the kernel of {self.node} takes no sysrq commands ({SYSRQ}), so it cannot be crashed")

    def least_undo_delay(self, observer: Observer) -> float:
        return _until_booted(observer, self.node) if self.returns else 0.0

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        return reset_by_others(observer, self.node, kept)

    def inject(self, observer: Observer) -> None:
        try:
            crash = into(quote("echo", "c"), SYSRQ)
            observer.site.nodes[self.node].act(observer.site.clock.deadline(LAST_WORD), "sh", "-c", crash)
        except Unreachable:
            return  # expected: a crashed node doesn't answer

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the node is silent and left the membership, or has already booted again."""
        if answers(observer, observer.site.nodes[self.node]):
            # record the present boot id, which booted_anew compares with the earlier one
            observer.boot_id(observer.site.nodes[self.node])
            if not booted_anew(observer, observer.site.nodes[self.node]):
                return no(f"{self.node} still responds")
            return yes(
                f"{self.node} has booted anew; {_describe_watchdog(observer, self.node)}",
                observer.change(f"answering/{self.node}") or observer.change(f"boot_id/{self.node}"),
            )
        view = observer.look()
        if view.membership is None:
            return view.unseen()
        if view.membership.online.get(self.node):
            return no(f"{self.node} is silent, and still a member")
        return yes(
            f"{self.node} is silent on all its addresses and left the membership; "
            f"{_describe_watchdog(observer, self.node)}",
            observer.change(f"answering/{self.node}"),
        )

    def heal(self, observer: Observer) -> None:
        """Reset a silent node: at once if nothing else restarts it, and otherwise only when its boot is overdue."""
        if not _stays_silent(observer, self.node):
            return
        if self.returns:
            reset_silent_node(observer, self.node, self.tag)
        elif is_lost(observer, self.node):
            reset_node(observer, self.node, self.tag, f"nothing restarts {self.node} after a kernel panic")

    def healed(self, observer: Observer) -> Answer:
        return _answers_us(observer, self.node)


@verb
@dry_run(KernelCrash.kind, of="node")
def kernel_crash(faults: Faults, victim: Node, *, at_most: str = "45 min") -> Broken:
    """Crash the node's kernel at the start."""
    restarts = watchdog.restarts_after_panic(victim) != 0
    returns = restarts or watchdog.identity(victim) != watchdog.SOFTWARE
    return faults.run.break_with(
        lambda tag: KernelCrash(tag, victim.name, returns), KernelCrash.kind, (victim.name,), parse_duration(at_most)
    )


@dataclass(frozen=True, slots=True)
class DaemonKilled(Fault):
    """Kill a daemon, as the kernel does when memory runs out.

    Blast radius: without watchdog-mux, or an active LRM or CRM, the node's watchdog isn't fed and resets it. Undo: that
    reset; if it doesn't come, we reset the node.
    """

    kind = "daemon-killed"
    family = "process"
    danger = Danger.POWER
    prerequisites = Prerequisites(switched=at_its_bmc)
    undo = "if its watchdog does not, reset the node, or switch it off and on: ipmitool … chassis power reset"
    takes = 360.0
    news = News(on_victims=(*CUT_OFF, "daemon-failed"), anywhere=NODE_LOST, about_victims=FENCED)
    may_reset = True
    bites_when_seen = True

    tag: str
    node: str
    unit: str
    pid: int
    """Its main process before the fault."""
    boot_id: str
    """The boot in which it is killed. After the next boot systemd starts the daemon by itself."""

    @property
    def reach(self) -> Reach:
        return Reach(
            frozenset({self.node}), act=Act(units=frozenset({(self.node, self.unit)}), resets=frozenset({self.node}))
        )

    def preflight(self, observer: Observer) -> None:
        _preflight(observer, self.node)
        if self.pid not in _pids(observer, self.node):
            raise refusal(ALREADY_DOWN, f"{self.unit} on {self.node} does not run; nothing to kill")
        # this reading bounds the time of the daemon's death
        _note_daemons(observer, self.node, self.unit, "runs")

    def least_undo_delay(self, observer: Observer) -> float:
        return _until_booted(observer, self.node)

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let other nodes reset the node at its BMC. Without one it resets itself, unless its watchdog did before."""
        if observer.site.nodes[self.node].bmc is not None:
            return reset_by_others(observer, self.node, kept)
        exit_if_running = all_of(quote("systemctl", "is-active", self.unit), quote("exit", "0"))
        return DeadMan.on_every(
            # the file ``.fired`` shows that the timer has acted, so it must be on disk before the reset
            Undo(self.node, (exit_if_running, quote("sync", f"{kept}.fired"), quote(*RESET_ITSELF)))
        )

    def inject(self, observer: Observer) -> None:
        observer.site.nodes[self.node].act(_read_deadline(observer), "systemctl", "kill", "-s", "KILL", self.unit)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the process is missing in the node's process table."""
        asked = observer.site.clock.now()
        if self.pid in _pids(observer, self.node):
            return no(f"process {self.pid} of {self.unit} still runs on {self.node}")
        observer.note(seen_name(self.unit, node=self.node), "gone", asked, observer.site.clock.now(), "ssh")
        return yes(
            f"process {self.pid} of {self.unit} is gone on {self.node}; {_describe_watchdog(observer, self.node)}",
            observer.change(seen_name(self.unit, node=self.node)),
        )

    def heal(self, observer: Observer) -> None:
        """Reset the node if it is silent for longer than a boot, or if it runs on without the daemon."""
        node = observer.site.nodes[self.node]
        if _stays_silent(observer, self.node):
            reset_silent_node(observer, self.node, self.tag)
        elif observer.boot_id(node) == self.boot_id and not node.units.active(self.unit, _read_deadline(observer)):
            reset_node(observer, self.node, self.tag, f"{self.node} still ran without {self.unit}")

    def healed(self, observer: Observer) -> Answer:
        node = observer.site.nodes[self.node]
        if not node.units.active(self.unit, _read_deadline(observer)):
            return no(f"{self.unit} on {self.node} does not run")
        return yes(f"{self.unit} on {self.node} runs")


@verb
def daemon_killed(faults: Faults, victim: Node, unit: str, *, at_most: str = "45 min") -> Broken:
    """Kill the daemon at the start."""
    boot_id = victim.boot_id()
    pid = victim.units.main_pid(unit)
    return faults.run.break_with(
        lambda tag: DaemonKilled(tag, victim.name, bare(unit), pid, boot_id),
        DaemonKilled.kind,
        (victim.name,),
        parse_duration(at_most),
    )


@dataclass(frozen=True, slots=True)
class DaemonsFrozen(Fault):
    """Freeze daemons, as when a node thrashes: they don't answer, and don't end.

    Blast radius: the node, because its watchdog resets it. Undo: let the daemons continue.
    Source: signal(7), SIGSTOP and SIGCONT.
    """

    kind = "daemons-frozen"
    family = "process"
    danger = Danger.POWER
    prerequisites = Prerequisites(programs=(SYSTEMD_RUN,))
    undo = "on the node: systemctl kill -s CONT UNIT…"
    takes = 420.0
    news = News(on_victims=(*CUT_OFF, "daemon-failed", "held-up"), anywhere=NODE_LOST, about_victims=FENCED)
    may_reset = True
    bites_when_seen = True

    tag: str
    node: str
    units: tuple[str, ...]
    pids: tuple[int, ...]
    """Their main processes."""

    @property
    def follows_heartbeat(self) -> bool:
        return not any(map(serves_logins, self.units))

    @property
    def reach(self) -> Reach:
        return Reach(
            frozenset({self.node}),
            act=Act(units=frozenset((self.node, unit) for unit in self.units), resets=frozenset({self.node})),
        )

    def preflight(self, observer: Observer) -> None:
        _preflight(observer, self.node)
        gone = sorted(set(self.pids) - _pids(observer, self.node))
        if gone or not self.pids:
            raise refusal(ALREADY_DOWN, f"not all of {', '.join(self.units)} run on {self.node}; nothing was stopped")
        _note_daemons(observer, self.node, self._journal_name, "runs")

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let the node continue the daemons. A reset does the same."""
        return DeadMan.on_every(Undo(self.node, (quote(*self._signal("CONT")),)))

    def inject(self, observer: Observer) -> None:
        """Freeze the daemons. If watchdog-mux keeps running, first wait for the LRM to feed it, to time the reset."""
        if MUX not in self.units:
            self._wait_for_lrm_round(observer)
        observer.site.nodes[self.node].act(_read_deadline(observer), *self._signal("STOP"))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether all of them are stopped, by the node's process table."""
        asked = observer.site.clock.now()
        still_running = set(self.pids) - watchdog.stopped(observer.site.nodes[self.node], _read_deadline(observer))
        if still_running:
            return no(f"not all of {', '.join(self.units)} stand still on {self.node}")
        observer.note(seen_name(self._journal_name, node=self.node), "stopped", asked, observer.site.clock.now(), "ssh")
        return yes(
            f"{', '.join(self.units)} stand still on {self.node}; {_describe_watchdog(observer, self.node)}",
            observer.change(seen_name(self._journal_name, node=self.node)),
        )

    def heal(self, observer: Observer) -> None:
        """Let frozen daemons continue. Reset a node that stays silent, or runs on without its watchdog-mux."""
        node = observer.site.nodes[self.node]
        if _stays_silent(observer, self.node):
            reset_silent_node(observer, self.node, self.tag)
        elif watchdog.stopped(node, _read_deadline(observer)) & set(self.pids):
            node.act(_read_deadline(observer), *self._signal("CONT"))
            mark(observer, f"continued/{self.node}")
        else:
            reset_given_up(observer, self.node, self.tag)

    def healed(self, observer: Observer) -> Answer:
        """Whether the daemons continue, the watchdog can no longer reset the node, and the node is guarded again."""
        if watchdog.stopped(observer.site.nodes[self.node], _read_deadline(observer)) & set(self.pids):
            return no(f"daemons of {self.node} stand still")
        if self._may_still_reset(observer):
            return no(f"{self.node} goes on; whether its watchdog still resets it is not known yet")
        if given_up(observer, self.node):
            return no(f"{self.node} goes on without a watchdog ({MUX} has given it up): it must be reset")
        if not on_guard(observer, self.node):
            return no(f"{self.node} was reset, and its LRM does not guard its guests again")
        return yes(f"no daemon of ours stands still on {self.node}")

    def _may_still_reset(self, observer: Observer) -> bool:
        """Whether the daemons continued so recently that the watchdog may still reset the node."""
        continued = observer.began(f"continued/{self.node}")
        return continued is not None and observer.site.clock.now().mono < continued + GIVES_UP * SECOND

    @property
    def _journal_name(self) -> str:
        return self.units[0] if len(self.units) == 1 else "userland"

    def _signal(self, signal: str) -> tuple[str, ...]:
        return ("systemctl", "kill", "-s", signal, *self.units)

    def _wait_for_lrm_round(self, observer: Observer) -> None:
        """Wait until the LRM writes its status, and record when.

        The LRM feeds the watchdog once in each round. A freeze right after that shows when its timeout began.
        """
        clock = observer.site.clock
        node = observer.site.nodes[self.node]
        deadline = clock.deadline(LRM_ROUND)
        new_stamps = 0
        while new_stamps < 2 and not deadline.expired():  # the first status is of an earlier round
            asked = clock.now()
            stamp = watchdog.lrm_stamp(node, _read_deadline(observer))
            new_stamps += observer.note(f"lrm_stamp/{self.node}", stamp, asked, clock.now(), "ssh")  # True if new
            clock.sleep(0.2)
        _note_daemons(observer, self.node, self._journal_name, "runs")


@verb
def daemon_frozen(faults: Faults, victim: Node, unit: str, *, at_most: str = "45 min") -> Broken:
    """Keep the daemon frozen, unless its node is reset."""
    return _frozen(faults, victim, (unit,), at_most)


@verb
@dry_run(DaemonsFrozen.kind, DaemonKilled.kind, of="node")
def hang(faults: Faults, victim: Node, *, at_most: str = "45 min") -> Broken:
    """Keep all daemons frozen by which the cluster hears of the node, unless it is reset. Its guests keep running."""
    running = tuple(unit for unit in HA_USERLAND if victim.units.active(unit))
    return _frozen(faults, victim, running, at_most)


def _frozen(faults: Faults, victim: Node, units: tuple[str, ...], at_most: str) -> Broken:
    pids = tuple(victim.units.main_pid(unit) for unit in units)
    return faults.run.break_with(
        lambda tag: DaemonsFrozen(tag, victim.name, tuple(map(bare, units)), pids),
        DaemonsFrozen.kind,
        (victim.name,),
        parse_duration(at_most),
    )


# --- shared ----------------------------------------------------------------------------------------------------------


def given_up(observer: Observer, name: str) -> bool:
    """Whether watchdog-mux ended while it had clients, and the node runs on although that should reset it.

    systemd doesn't start it again before a reboot, and the LRM calls itself active without it (seen on PVE 9.2, with a
    watchdog that doesn't reset). Raises SiteError if the node doesn't respond.
    """
    node = observer.site.nodes[name]
    if not observer.site.cluster.proxmox:
        return False
    return not node.units.active(MUX, _read_deadline(observer)) and node.watchdog_has_clients(_read_deadline(observer))


def given_up_unless_restarting(observer: Observer, name: str) -> bool:
    """Like ``given_up``, but a silent node counts as restarting. Raises SiteError if we have seen it given up."""
    try:
        return given_up(observer, name)
    except SiteError:
        if observer.last(f"given_up/{name}") is not None:
            raise
        return False


def reset_given_up(observer: Observer, name: str, tag: str) -> None:
    """Reset a node that runs on after its watchdog-mux has ended, once its watchdog has had ``GIVES_UP`` seconds.

    Call this repeatedly. The first call that finds the node in that state starts the time.
    """
    try:
        if not given_up(observer, name):
            return
    except SiteError:  # it may be restarting, and a reset would interrupt that
        return
    now = observer.site.clock.now()
    observer.note(f"given_up/{name}", tag, now, now, "us")  # with the tag, the watchdog gets its time in each fault
    since = observer.began(f"given_up/{name}")
    if since is not None and now.mono >= since + GIVES_UP * SECOND:
        observer.note(f"watchdog_failed/{name}", tag, now, now, "us")
        reset_node(observer, name, tag, f"{name} still ran without {MUX}")


def on_guard(observer: Observer, name: str) -> bool:
    """Whether the LRM of a node that we reset has written its status since, and guards the node's started services.

    Until then HA may call the services started although they aren't: the node was back before HA missed it (seen on PVE
    9.2). True for a node that we didn't reset.
    """
    now = observer.site.clock.now()
    reset_at_mono = observer.began(f"reset_sent/{name}")
    if reset_at_mono is None:
        return True
    manager = observer.look().manager
    lrm = manager.lrms.get(name) if manager is not None else None
    # the LRM's stamp is in epoch seconds, so convert the time of the reset
    if manager is None or lrm is None or lrm.timestamp <= (now.utc - now.mono + reset_at_mono) / SECOND:
        return False
    return lrm.guarded or all(row.node != name or row.state != "started" for row in manager.services.values())


def _read_deadline(observer: Observer) -> Deadline:
    return observer.site.clock.deadline(READ)


def _pids(observer: Observer, name: str) -> frozenset[int]:
    return observer.site.nodes[name].pids(_read_deadline(observer))


def _note_daemons(observer: Observer, name: str, unit: str, state: str) -> None:
    asked = observer.site.clock.now()
    observer.note(seen_name(unit, node=name), state, asked, observer.site.clock.now(), "ssh")


def _describe_watchdog(observer: Observer, name: str) -> str:
    kernel = observer.last(f"kernel.panic/{name}")
    return f"its watchdog is {observer.last(f'watchdog/{name}')}, kernel.panic is {kernel}"


def _until_booted(observer: Observer, node: str) -> float:
    """Return the seconds in which a node that resets itself may still be booting. Nobody may reset it meanwhile."""
    return _RESETS_ITSELF_WITHIN + boot_time(observer, node).allowance


def _preflight(observer: Observer, name: str) -> None:
    """Raise PreflightRefused unless an active LRM feeds the node's watchdog, and we could reset the node.

    Records the watchdog's type, kernel.panic, the boot id and that the node responds, for comparison after the fault.
    """
    node = observer.site.nodes[name]
    view = observer.look()
    if view.manager is None:
        raise refusal(SITE_UNREADABLE, f"the HA manager cannot be asked, so nothing was broken: {view.trouble}")
    asked = observer.site.clock.now()
    try:
        check_reset(observer, node)  # first: a plan must learn this of a node that only its test guest will arm
        lrm = view.manager.lrms.get(name)
        if lrm is None or not lrm.guarded or not view.manager.fresh(name):
            raise refusal(
                WATCHDOG_UNARMED,
                f"the LRM of {name} is {lrm.state if lrm else 'not there'}, so its watchdog guards nothing and would "
                f"not reset it; a node's LRM is active while HA guests are on it",
            )
        if not node.watchdog_has_clients(_read_deadline(observer)):
            raise refusal(
                WATCHDOG_UNARMED,
                f"no daemon holds the watchdog of {name} open (/run/watchdog-mux.active), though its LRM is active: "
                f"nothing would reset it; `systemctl status watchdog-mux pve-ha-lrm` there",
            )
        settings = {
            "watchdog": watchdog.identity(node, _read_deadline(observer)),
            "kernel.panic": str(watchdog.restarts_after_panic(node, _read_deadline(observer))),
        }
    except SiteError as error:
        raise refusal(SITE_UNREADABLE, f"{name} is not broken: {error}") from error
    for what, value in settings.items():
        observer.note(f"{what}/{name}", value, asked, observer.site.clock.now(), "ssh")
    observer.boot_id(node)
    answers(observer, node)


def _stays_silent(observer: Observer, name: str) -> bool:
    """Whether the node is silent, asked several times: a lost packet must not get it reset."""
    for _ in range(LOOKS):
        if answers(observer, observer.site.nodes[name]):
            return False
        observer.site.clock.sleep(1)
    return True


def _answers_us(observer: Observer, name: str) -> Answer:
    node = observer.site.nodes[name]
    if _stays_silent(observer, name):
        return no(f"{name} is silent")
    observer.boot_id(node)
    return yes(f"{name} responds")
