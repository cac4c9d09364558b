"""Reset a node that doesn't return by itself: by us, or by other nodes if we died.

A node is reset at its BMC. Without one, it resets itself if its shell still answers; otherwise its PDU or its operator
does it.

Each reset leaves a file on the other nodes, so that nobody resets the node again while it boots.
"""

from contextlib import suppress

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.base.errors import ProtocolError, RuledOut, SiteError, Unreachable
from pytest_pveha.faults.fault import DeadMan, Undo
from pytest_pveha.faults.mains import outlets_on
from pytest_pveha.faults.power_commands import MEMBERS, is_member, tried
from pytest_pveha.faults.prerequisites import Switched, at_its_bmc
from pytest_pveha.faults.repair_notes import note_repair
from pytest_pveha.faults.safety.dead_man import ACT, firing_time, kept_of
from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.node import UPTIME, Node
from pytest_pveha.handles.shell import all_of, each_of, into, one_of, quote
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.life import answers
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.bmc_identity import BMC, own_bmc
from pytest_pveha.observe.site_facts.boots import boot_time
from pytest_pveha.terms.refusals import POWER_CONTROL_UNCONFIRMED, POWER_CONTROL_UNUSABLE, refusal

OFF = 10.0
"""Seconds without power after which a power supply has drained, so that the machine boots when the power returns."""

LAST_WORD = 3.0
"""Seconds to wait for a command that ends its own machine, and never answers."""

SYSRQ = "/proc/sysrq-trigger"
"""Root may always write commands to the kernel here, whatever kernel.sysrq says (kernel docs, admin-guide/sysrq)."""

RESET_ITSELF = ("sh", "-c", into(quote("echo", "b"), SYSRQ))
"""Makes the kernel reset the machine at once, as a watchdog would."""


def reset_at(site: Site, victim: Node) -> Switched:
    """Return the device that ``reset_by_others`` uses."""
    way = victim.pdu.from_nodes if victim.pdu is not None else None
    if victim.bmc is None and way is not None and way.off:
        return {victim.name: "pdu"}
    return at_its_bmc(site, victim)


def reset_by_others(observer: Observer, name: str, kept: str) -> DeadMan:
    """Return the undo with which two other nodes, in other rooms if possible, reset the victim if it isn't back.

    Without a BMC, or a PDU that nodes can switch off and on, no node can do that: the empty ``on_every()`` arms none.
    ``kept`` begins the paths of the undo's files on those nodes.
    """
    site = observer.site
    victim = site.nodes[name]
    pdu_commands = victim.pdu.from_nodes if victim.pdu is not None else None
    if victim.bmc is not None:
        if site.without_dead_men:
            return DeadMan.on_every()
        bmc_commands = victim.bmc.from_a_node(f"{kept}.secret", site.clock.deadline(BMC))
        if not bmc_commands.reset:
            raise refusal(POWER_CONTROL_UNUSABLE, f"the BMC of {name} knows no reset, so no other node could reset it")
        reset = tried(*bmc_commands.reset)
        status = bmc_commands.status
        secret = bmc_commands.secret
    elif pdu_commands is not None and pdu_commands.off:
        on, pdu_status = pdu_commands.at(f"{kept}.secret")
        cycle = each_of(tried(pdu_commands.off_at(f"{kept}.secret")), quote("sleep", f"{OFF:.0f}"), tried(on))
        reset = quote("sh", "-c", cycle)
        status = (pdu_status,)
        secret = pdu_commands.secret()
    else:
        return DeadMan.on_every()
    boot_seconds = boot_time(observer, name).allowance
    script = (
        # if somebody has reset the victim before, give it time to boot
        all_of(quote("test", "-e", _reset_file(kept)), quote("sleep", f"{boot_seconds:.0f}")),
        one_of(quote("grep", "-q", '"quorate": 1', MEMBERS), quote("exit", "0")),  # without quorum, do nothing
        all_of(is_member(name), quote("exit", "0")),
        all_of(reset, into(quote(*UPTIME), _reset_file(kept))),  # the file keeps the time of the reset
    )
    others = sorted(site.nodes - {victim}, key=lambda node: node.room == victim.room)
    undos = tuple(
        Undo(node.name, script, outlives_reboot=True, secret=secret, checks=(status,) if status else ())
        for node in others
    )
    return DeadMan(undos, min(2, len(undos)))


def check_reset(observer: Observer, node: Node) -> None:
    """Check that we could reset the node: by its BMC, else its PDU, else its operator or its own kernel.

    Raises:
        PreflightRefused: the BMC or PDU says off, or may belong to another machine.
        RuledOut: the node has none of these.
        SiteError: the BMC or PDU doesn't answer.
    """
    why = ""
    if node.bmc is not None:
        if not node.bmc.power_state(observer.site.clock.deadline(BMC)).on:
            why = "its BMC says that it is off"
        elif (ownership := own_bmc(observer, node)).verdict != "yes":
            why = ownership.saw
    elif node.pdu is not None:
        if node.pdu.state() == "off":
            why = "its PDU says that its outlets are off, so they are another machine's"
    elif node.operator is None and not takes_sysrq(observer, node):
        raise RuledOut(
            f"{node.name} could not be reset: it has no bmc, pdu or operator in the inventory, and its kernel takes "
            f"no commands ({SYSRQ})"
        )
    if why:
        raise refusal(POWER_CONTROL_UNCONFIRMED, f"{node.name} could not be reset: {why}")


def takes_sysrq(observer: Observer, node: Node) -> bool:
    """Whether the node's kernel can be told to crash or to reset."""
    try:
        node.command(observer.site.clock.deadline(ACT), "test", "-w", SYSRQ)
    except ProtocolError:
        return False
    return True


def reset_silent_node(observer: Observer, name: str, tag: str) -> None:
    """Reset a silent node that should have restarted by itself, once it has been silent for longer than a boot.

    A new power event in its BMC's log starts that time again, and a node that stays off is switched on at once.
    """
    bmc = observer.site.nodes[name].bmc
    if bmc is not None and _stays_off(observer, bmc):
        reset_node(observer, name, tag, f"{name} was switched off")
        return
    silent_since = observer.began(f"answering/{name}")
    last_event = None if bmc is None else _last_logged(observer, name, bmc)
    if (
        silent_since is None
        or not is_lost(observer, name)
        or _may_be_booting(observer, name, silent_since)
        or _may_be_booting(observer, name, last_event)
    ):
        return
    minutes = (observer.site.clock.now().mono - silent_since) // (60 * SECOND)
    reset_node(observer, name, tag, f"{name} didn't respond for {minutes} min")


def is_lost(observer: Observer, name: str) -> bool:
    """Whether a silent node is really gone. If it is still a member, or all nodes are silent, we may only be cut off.

    Its BMC or PDU may still obey us then, and a reset would crash the guests that have returned to it.
    """
    membership = observer.look().membership
    if membership is not None:
        return not membership.online.get(name)
    return any(answers(observer, node) for node in _others(observer, name))


def _stays_off(observer: Observer, bmc: Bmc) -> bool:
    """Whether the chassis is off for longer than a power cycle takes."""
    clock = observer.site.clock
    if bmc.fresh_power_state(clock.deadline(BMC)).on:
        return False
    clock.sleep(OFF)
    return not bmc.fresh_power_state(clock.deadline(BMC)).on


def _last_logged(observer: Observer, name: str, bmc: Bmc) -> int | None:
    """Return when (mono ns) we saw a new power or watchdog event in the BMC's log; None if we have seen none."""
    clock = observer.site.clock
    key = f"bmc_last_event/{name}"
    asked = clock.now()
    with suppress(SiteError):
        numbers = [entry.number for entry in bmc.sel(clock.deadline(BMC)) if entry.event != "other"]
        observer.note(key, numbers[-1] if numbers else "none", asked, clock.now(), "bmc")
    change = observer.change(key)
    return None if change is None else change[1]


def reset_node(observer: Observer, name: str, tag: str, why: str) -> None:
    """Reset the node now, unless it may still be booting after a reset by us or by another node.

    Args:
        tag: the tag of its fault.
        why: what was seen, for the report.
    """
    if _may_be_booting(observer, name, observer.began(f"reset_sent/{name}")):
        return
    if _may_be_booting(observer, name, _last_reset(observer, name, kept_of(tag))):
        return
    how = _reset(observer, observer.site.nodes[name], tag)
    mark(observer, f"reset_sent/{name}")
    note_repair(observer, f"{why}, so {how}")
    _tell_others_of_reset(observer, name, kept_of(tag))


def _reset(observer: Observer, node: Node, tag: str) -> str:
    """Reset the node by the first means that it has, and return the words for the report.

    Raises:
        SiteError: that failed, or nothing can reset it.
    """
    clock = observer.site.clock
    if node.bmc is not None:
        on = node.bmc.fresh_power_state(clock.deadline(BMC)).on
        node.bmc.set_power("reset" if on else "on", clock.deadline(BMC))
        return f"it was {'reset' if on else 'switched on'} by its BMC"
    if _resets_itself(observer, node):
        return "it was reset over SSH"
    if node.pdu is not None:
        try:
            node.pdu.switch("off")
            clock.sleep(OFF)
        finally:  # a command that failed may have been carried out
            outlets_on(observer, node.name, node.pdu)
        return "its PDU switched it off and on"
    if node.operator is not None:
        text = f"unless it has started again, press the reset button of {node.name} or switch it off and on."
        observer.questions.remind(f"{tag.split('-', 2)[2]}-reset", text, node.operator, node.operator.answer_within)
        return "its operator was asked to reset it"
    raise Unreachable(
        f"{node.name} doesn't respond, and has no bmc, pdu or operator in the inventory; reset it by hand"
    )


def _resets_itself(observer: Observer, node: Node) -> bool:
    """Tell the node's kernel to reset, and return whether it could be told."""
    try:
        if not answers(observer, node) or not takes_sysrq(observer, node):
            return False
    except Unreachable:
        return False
    with suppress(Unreachable):  # a node that resets doesn't answer
        node.act(observer.site.clock.deadline(LAST_WORD), *RESET_ITSELF)
    return True


def mark(observer: Observer, what: str) -> None:
    """Record that this was done now."""
    now = observer.site.clock.now()
    observer.note(what, str(now.mono), now, now, "us")


def _may_be_booting(observer: Observer, name: str, reset: int | None) -> bool:
    """Whether the node may still be booting if it was reset at that moment (mono ns)."""
    return reset is not None and observer.site.clock.now().mono - reset < boot_time(observer, name).allowance * SECOND


def _reset_file(kept: str) -> str:
    """Return the file in which each other node writes its uptime when the victim is reset."""
    return f"{kept}.reset"


def _last_reset(observer: Observer, name: str, kept: str) -> int | None:
    """Record and return when the node was last reset, by the other nodes' files (mono ns); None if it wasn't.

    If a node with such a file has restarted since, the time is unknown, and this assumes now.
    """
    clock = observer.site.clock
    folder, _, file = _reset_file(kept).rpartition("/")
    witness_by_time: dict[int, str] = {}
    for node in _others(observer, name):
        with observer.tolerating(f"{node.name} doesn't tell when {name} was last reset", SiteError):
            if file in node.disk.names(folder, clock.deadline(ACT)):
                latest_possible = firing_time(node, _reset_file(kept), clock).high
                witness_by_time[clock.now().mono if latest_possible is None else latest_possible] = node.name
    if not witness_by_time:
        return None
    latest = max(witness_by_time)
    now = clock.now()
    at = Instant(latest, now.utc - (now.mono - latest))
    observer.note(f"reset_sent/{name}", str(latest), at, at, f"word on {witness_by_time[latest]}")
    return latest


def _tell_others_of_reset(observer: Observer, name: str, kept: str) -> None:
    """Tell the other nodes that the node was reset now. One that doesn't answer may reset it again."""
    line = into(quote(*UPTIME), _reset_file(kept))
    for node in _others(observer, name):
        with observer.tolerating(f"{node.name} may reset {name} again", SiteError):
            node.act(observer.site.clock.deadline(ACT), "sh", "-c", line)


def _others(observer: Observer, name: str) -> list[Node]:
    """Return the other nodes, without those that active faults took down or cut off."""
    return [node for node in observer.site.nodes if node.name not in {name, *observer.site.cluster.shunned}]
