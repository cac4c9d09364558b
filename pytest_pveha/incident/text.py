"""Outages in words, for the terminal and the page. Times are in this machine's time zone."""

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from math import ceil, floor, inf

from pytest_pveha.incident.boots import Bounds
from pytest_pveha.incident.guests import Restart
from pytest_pveha.incident.losses import KINDS, NodeLoss
from pytest_pveha.incident.outages import Incident, OutageStep, PastOutage
from pytest_pveha.incident.patterns import meaning
from pytest_pveha.incident.unrelated_errors import OF_STORAGES, LoggedTrouble
from pytest_pveha.terms.durations import length, span

BOOT_UNSEEN = "Logs show a guest's start, but not its boot. So they can prove a missed RTO, but not a met one."
BEFORE = "Just before (facts, not causes)"
BRIEF = "Out of the cluster for less than a minute"
TROUBLE = "Trouble that belongs to no known outage"
_DAY = 86400
_MOST_BRIEF = 10


def _local(at: float) -> datetime:
    return datetime.fromtimestamp(at, UTC).astimezone()


def moment(at: float, day: float | None = None) -> str:
    """Return date and time, or only the time if it is on the same day as ``day``."""
    same = day is not None and _local(day).date() == _local(at).date()
    return f"{_local(at):%H:%M:%S}" if same else f"{_local(at):%Y-%m-%d %H:%M:%S}"


def when(bounds: Bounds, day: float | None = None) -> str:
    low, high = bounds
    if low == -inf:
        return f"before {moment(ceil(high), day)}"
    if high == inf:
        return f"after {moment(low, day)}"
    return f"between {moment(low, day)} and {moment(ceil(high), low)}"


def title(outage: PastOutage) -> str:
    low, high = outage.began
    return moment((low + high) / 2) if high - low < 20 else when(outage.began)


def tally(result: Incident) -> str:
    """Return the sentence that sums up the result, without its full stop."""
    if result.outages:
        return _outage_count(result)
    if doubt := _doubt(result):
        return doubt
    if result.verdict == "warning":
        return "The journals have warnings, but no line shows that a node or a guest was down"
    return "No outage in the journals that were read"


def _outage_count(result: Incident) -> str:
    """Return the number of outages in words, with how many were or may have been planned."""
    count = len(result.outages)
    parts = ["1 outage" if count == 1 else f"{count} outages"]
    if planned := sum(outage.planned for outage in result.outages):
        parts.append(f"{planned} by a clean reboot or shutdown")
    if tested := sum(outage.by_test and not outage.planned for outage in result.outages):
        parts.append(f"{tested} by our own tests")
    if unseen := sum({loss.kind for loss in outage.losses} == {"booted-again"} for outage in result.outages):
        parts.append(f"{unseen} of which may have been planned")
    if result.doubts or result.journals.undated:
        parts.append("and other trouble")
    return ", ".join(parts)


def _doubt(result: Incident) -> str | None:
    """Return the main reason why journals that show no outage can't rule one out."""
    if result.journals.cut:
        return "Can't tell: a pager has cut off the ends of the lines"
    grave_lines = [trouble.first for trouble in result.doubts if trouble.grave]
    for line in grave_lines:
        if line.kind in OF_STORAGES:
            return f"Can't tell which guests were down: on {line.node}, {meaning(line.kind, line.about)}"
    if failed := [line.about[0] for line in grave_lines if line.kind == "not-started"]:
        return f"Can't tell whether guests were down: {', '.join(dict.fromkeys(failed))} failed to start"
    if rebooted := [trouble.first.node for trouble in result.troubles if trouble.first.kind == "rebooted"]:
        return f"Can't tell why {', '.join(rebooted)} booted again: no line shows a finished shutdown"
    if any(trouble.open_end for trouble in result.troubles):
        return "Can't tell: the text shows trouble, and ends before the outcome"
    if result.doubts or result.journals.undated:
        return "Can't tell whether guests were down: the journals show trouble"
    if result.verdict == "unknown":
        return "Can't tell: no line shows an outage, but a journal is missing or ends too early"
    return None


def as_step(trouble: LoggedTrouble) -> OutageStep:
    first = trouble.first
    says = meaning(first.kind, first.about)
    if trouble.last.at >= first.at + 1:
        says += f" ({trouble.count} lines until {moment(trouble.last.at, first.at)})"
    return OutageStep(says, first)


def trouble_steps(result: Incident) -> list[OutageStep]:
    return list(map(as_step, result.troubles))


def sources(result: Incident) -> Iterator[str]:
    """Yield a sentence on the period that each node's journal covers, and one that names our time zone."""
    for node in result.journals.boots:
        low, high = result.journals.reach(node)
        if high < result.since:
            yield f"The journal of {node} ends at {moment(high)}, before the time that you asked for."
        else:
            yield f"The journal of {node} covers {moment(max(low, result.since))} to {moment(high)}."
    yield f"Times are local ({_local(result.outages[-1].began.high if result.outages else result.at):%Z})."


def notes(result: Incident) -> list[str]:
    """Return what limits the result."""
    missing = [f"The journal of {node} is missing: {why}." for node, why in result.journals.missing.items()]
    undated = [f"This line shows trouble, but lacks its date or program: {line}" for line in result.journals.undated]
    return list(dict.fromkeys([*undated, *missing, *result.journals.notes, *_open_questions(result)]))


def _open_questions(result: Incident) -> Iterator[str]:
    """Yield sentences on what exported files leave open, and the command that exports the rest."""
    if result.journals.live:
        return
    if result.outages and any(trouble.open_end for trouble in result.troubles):
        yield "We can't tell what followed the last trouble, because the text ends too soon."
    if unfinished := {number: outage for number, outage in enumerate(result.outages, 1) if not outage.over}:
        numbers = ", ".join(map(str, unfinished))
        yield f"We can't tell how these outages ended, because no line shows that everything is back: {numbers}."
    if any(loss.kind == "booted-again" for loss in result.losses):
        yield "To tell a reboot from a crash, we need the journal without filters such as -u, -p, -k or grep."
    shows_shutdown = any(trouble.first.kind in ("rebooted", "going-down") for trouble in result.troubles)
    if not result.outages and not shows_shutdown:
        yield (
            "The text ends without a shutdown. If that is the end of a boot, as with journalctl -b -1, the node "
            "crashed, hung or lost power after its last line, and the next boot may say why."
        )
    if doubtful_times := _doubtful_times(result):
        day = _local(min(doubtful_times) - _DAY).date()  # early enough in any time zone
        yield f"To export the rest, type on each node: journalctl --since {day} -o json > $(hostname).json"


def _doubtful_times(result: Incident) -> list[float]:
    """Return the moments about which a fuller export of the journals would tell more."""
    times = [trouble.last.at for trouble in result.doubts]
    times += [outage.began.high for outage in result.outages if not outage.over]
    times += [loss.began.high for loss in result.losses if loss.kind == "booted-again"]
    if not result.outages:
        times += [boots[-1].last for boots in result.journals.boots.values()]
    return times


def about_node(loss: NodeLoss) -> list[str]:
    """Return sentences on when the node was lost and was back, what its journal can't show, and its BMC's log."""
    day = loss.began.high
    sentences = [f"It began {when(loss.began, day)}."]
    if loss.stopped:
        sentences.append(f"The node stopped {when(loss.stopped, day)}.")
    if loss.back < inf:
        sentences.append(f"It was back at {moment(loss.back, day)}.")
    elif loss.booted < inf:
        sentences.append(f"It booted at {moment(loss.booted, day)}.")
    else:
        sentences.append("No line shows its return.")
    caveat = "" if loss.is_explained else KINDS[loss.kind][1]
    return [" ".join(sentences), *filter(None, [caveat]), *loss.bmc]


def label(guest: Restart) -> str:
    return f"{guest.sid} ({guest.name})" if guest.name else guest.sid


def about_guest(guest: Restart, day: float) -> str:
    """Describe when and where the guest started again, and how that compares with its RTO and the forecast.

    ``guest.after`` bounds the seconds from the failure to the start, and ``guest.down`` those in which it was off. That
    can be shorter, because a node that is cut off runs its guests until its reset.
    """
    low, high = guest.after
    if guest.started:
        took = span(floor(low), ceil(high)) if high < inf else f"at least {length(floor(low))}"
        sentences = [f"Started on {guest.target or 'an unknown node'} {when(guest.started, day)}, after {took}."]
        if guest.down and guest.down.high < low:
            sentences.append(f"It was off for {span(floor(guest.down.low), ceil(guest.down.high))}.")
    else:
        sentences = [f"HA moved it to {guest.target}."] if guest.target else []
        sentences.append("No line shows its start.")
        if low >= 1:
            sentences.append(f"It wasn't started for at least {length(floor(low))}.")
    if not guest.ran:
        sentences.append("No line shows whether it ran before.")
    if guest.rto is not None and guest.rto_missed:
        sentences.append(f"It MISSED its RTO of {length(guest.rto)}.")
    if guest.forecast and guest.forecast_held is not None:
        sentences.append(f"The forecast of {span(*guest.forecast)} {'held' if guest.forecast_held else 'missed'}.")
    return " ".join(sentences)


def brief(result: Incident) -> Iterator[str]:
    """Yield a line for each node that was briefly out of the cluster, with the latest times and durations."""
    for node in sorted({loss.node for loss in result.brief}):
        own = [loss for loss in result.brief if loss.node == node]
        day = None
        shown = []
        for loss in own[-_MOST_BRIEF:]:
            shown.append(f"{moment(loss.began.high, day)} ({length(max(0, loss.back - loss.began.high))})")
            day = loss.began.high
        yield f"{node}: {', '.join(shown)}" + (f", and {len(own) - len(shown)} earlier" if own[_MOST_BRIEF:] else "")


def terminal(result: Incident) -> Iterator[str]:
    """Yield each outage, and then the list of all, which stays on the screen."""
    for number, outage in enumerate(result.outages, 1):
        day = outage.began.high
        yield f"{number}. {title(outage)}  {outage.headline}"
        for loss in outage.losses:
            yield from (f"   {loss.node}: {sentence}" for sentence in about_node(loss))
        yield from (f"   {label(guest)}: {about_guest(guest, day)}" for guest in outage.guests)
        yield from _table(BEFORE, outage.before, day)
        yield from _table("What happened", outage.chain, day)
        yield ""
    if result.troubles:
        yield from (f"{TROUBLE}:", *(f"   {_row(step)}" for step in trouble_steps(result)), "")
    yield f"SIMULATED: {tally(result)}." if result.simulated else f"{tally(result)}."
    for number, outage in enumerate(result.outages, 1):
        yield f"{number:>4}. {title(outage)}  {outage.headline} {missed(outage)}".rstrip()
    if result.brief:
        yield f"{BRIEF}:"
        yield from (f"   {line}" for line in brief(result))
    yield from ("", *sources(result), *notes(result))
    if any(outage.guests for outage in result.outages):
        yield BOOT_UNSEEN


def missed(outage: PastOutage) -> str:
    late = [guest.name or guest.sid for guest in outage.guests if guest.rto_missed]
    return f"RTO missed: {', '.join(late)}." if late else ""


def _table(heading: str, steps: Sequence[OutageStep], day: float) -> Iterator[str]:
    if steps:
        yield f"   {heading}:"
    yield from (f"     {_row(step, day)}" for step in steps)


def _row(step: OutageStep, day: float | None = None) -> str:
    line = step.line
    return f"{moment(line.at, day)} {line.node}  {step.says:<33} | {line.unit}: {line.text}"
