"""Write the draft from the forecast, the inventory, and what runs have measured."""

import hashlib
import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from shlex import quote

from jinja2 import Environment, FileSystemLoader, StrictUndefined

from pytest_pveha.base.errors import SiteError, UsageError, printable
from pytest_pveha.base.passes import one_pass
from pytest_pveha.cli.runbook import standby, ways_out
from pytest_pveha.cli.runbook.by_hand import moves
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.rooms import stretched_rooms
from pytest_pveha.inventory.standby import SCENARIO
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.readiness.organisation import GAP, date_of
from pytest_pveha.results.history import History, samples
from pytest_pveha.run.forecast import timing
from pytest_pveha.run.forecast.track_record import measured
from pytest_pveha.run.forecast.what_if import FailureRow, WhatIf, what_if
from pytest_pveha.run.forecast.words import sentences
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.durations import length, limit, span

_MARKUP = re.compile(r"[\\`*_\[\]<>|&~]")


class _Code(str):
    """Text that isn't escaped: our own Markdown, or a line of an indented block."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Signed:
    """What the acceptance record says about the loss of a node."""

    seconds: Mapping[str, int]
    """Guest's id → the time within which it is back; empty if the record promises none."""
    limits: str
    stall: str
    """The longest stall of writes in the tests, as a clause."""


def draft(inventory: InventoryFile, site: Site, past: History, signed: Signed) -> bytes:
    """Read the site, and return its runbook as Markdown.

    Raises:
        SiteError: the cluster doesn't respond, or isn't whole.
    """
    model = inventory.model
    state = ClusterState(site, needs=True)
    with one_pass(site.clock):
        if not site.cluster.proxmox or state.membership.cluster != model.cluster.name:
            raise UsageError(f"{inventory.path}: no Proxmox VE cluster {model.cluster.name} answers at cluster.api")
        if not (state.membership.quorate and all(state.membership.online.values())):
            raise SiteError(
                f"the cluster isn't whole, so a draft would be wrong; for help now, type: pveha assess {inventory.path}"
            )
        if model.standby is not None:
            return _with_checksum(_of_standby(inventory, site, past).encode())
        forecast = what_if(site, measured(past))
        fenced = partial(timing.fenced, noticed=state.ring.settles)
        latest = _latest_start(forecast, fenced(master=True))
        template = _templates().get_template("runbook.md.j2")
        text = template.render(
            model=model,
            simulated=inventory.simulated,
            today=date_of(site.clock),
            gap=GAP,
            state=state,
            forecast=forecast,
            addresses=site.cluster.addresses(),
            moves=[move for node in state.online for move in moves(state, node)],
            ways_out=ways_out,
            rooms=stretched_rooms(inventory),
            fenced=span(*fenced(master=False)),
            master_fenced=span(*fenced(master=True)),
            patience=length(60 * math.ceil(latest / 60)),
            reset=length(ha_timers.RESET),
            took=partial(took, past),
            samples=samples,
            signed=signed,
            length=length,
            with_signed_times=partial(with_signed_times, signed.seconds),
        )
    return _with_checksum(text.encode())


def with_signed_times(signed: Mapping[str, int], row: FailureRow) -> list[str]:
    """Return the row's sentences. A guest with a signed time responds within that, whatever the forecast guesses."""
    guests = []
    for guest in row.guests:
        if guest.sid in signed and guest.starts:
            earliest, _ = guest.starts
            guests.append(replace(guest, responds=(min(earliest, signed[guest.sid]), signed[guest.sid])))
        else:
            guests.append(guest)
    guessed = sentences(row.guests)
    return [*(sentence for sentence in row.sentences if sentence not in guessed), *sentences(guests)]


def _of_standby(inventory: InventoryFile, site: Site, past: History) -> str:
    """Return the runbook of a standby site as Markdown: the steps that restore and start the first site's guests."""
    template = _templates().get_template("standby.md.j2")
    return template.render(
        model=inventory.model,
        simulated=inventory.simulated,
        today=date_of(site.clock),
        gap=GAP,
        steps=standby.restores(site, inventory.model),
        scenario=SCENARIO,
        limit=limit,
        took=took(past, "takeover_time"),
    )


def took(past: History, of: str, test: str = "") -> str:
    """Return the longest time of that phase or measure in the newest run that has it, in tests with such a name."""
    for entry in sorted((*past.entries, *past.killed), key=lambda entry: entry.folder, reverse=True):
        if times := [sample.high for sample in entry.samples if sample.of == of and re.search(test, sample.event)]:
            return f"up to {length(math.ceil(max(times)))} ({entry.past.at[:10]})"
    return "not measured"


def is_untouched(content: bytes) -> bool:
    """Return whether this is a draft exactly as it was written."""
    return content == _with_checksum(content.rpartition(b"\n<!--")[0])


def _latest_start(forecast: WhatIf, master_fenced: tuple[float, float]) -> float:
    """Return the most seconds that HA may take to start a guest again, after any failure."""
    (_, fenced) = master_fenced
    (_, started) = ha_timers.STARTED
    ends = [fenced + started, ha_timers.RECOVERED]
    for row in forecast.rows:
        ends += [latest for _, latest in (guest.starts for guest in row.guests if guest.starts)]
    return max(ends)


def _with_checksum(body: bytes) -> bytes:
    return body + f"\n<!-- checksum of the unedited draft: {hashlib.sha256(body).hexdigest()[:16]} -->\n".encode()


def _templates() -> Environment:
    """Return the Jinja environment of the runbooks. It escapes Markdown in every value that isn't marked as code."""

    def as_text(value: object) -> str:
        line = printable(str(value).replace("\n", " "))
        return line if isinstance(value, _Code) else _MARKUP.sub(r"\\\g<0>", line)

    templates = Environment(
        loader=FileSystemLoader(Path(__file__).parent),
        finalize=as_text,
        undefined=StrictUndefined,
        trim_blocks=True,
        keep_trailing_newline=True,
    )
    templates.filters |= {"code": _Code, "word": lambda value: _Code(quote(value))}
    return templates
