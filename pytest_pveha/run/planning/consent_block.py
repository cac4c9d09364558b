"""Print a proposed consent as the block ``consent``, ready to be pasted into the inventory."""

import json
import re
from collections.abc import Iterable, Iterator

from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.inventory.window import Window
from pytest_pveha.run.planning.proposed_consent import ALL, ProposedConsent
from pytest_pveha.terms.production import MODES, never_crashes
from pytest_pveha.terms.purposes import PURPOSES

_NO_APPROVER = "  granted_by:   # who allows it"
_NO_TICKET = "  ticket:   # the change ticket"
_NOT_TEXTS = frozenset({"true", "false", "yes", "no", "on", "off", "null"})
"""Words that YAML reads as other values."""


def as_yaml(consent: ProposedConsent | None) -> list[str]:
    """Return the block's lines. Approver and ticket are empty, so that the inventory is refused until they are set."""
    if consent is None:
        return ["# No consent can allow this plan, because it has no target outside of consent.never_touch."]
    lines = ["consent:", *_who_and_when(consent), *_faults(consent), *_guests(consent), *_first_loss(consent)]
    if consent.present is not None:
        lines += _inherited_limits(consent.present)
    return lines


def approved(block: str, approver: str, ticket: str) -> str:
    """Return the block with the two values that a person must fill in."""
    filled = {_NO_APPROVER: f"  granted_by: {_text(approver)}", _NO_TICKET: f"  ticket: {_text(ticket)}"}
    return "\n".join(filled.get(line, line) for line in block.splitlines())


def _who_and_when(consent: ProposedConsent) -> Iterator[str]:
    """Yield the consent's YAML lines for the cluster, the approver, the purpose and the time window."""
    yield "  destructive: true"
    yield f"  cluster: {_text(consent.cluster)}"
    yield f"  node_digest: {consent.node_digest}"
    yield _NO_APPROVER
    yield _NO_TICKET
    meaning = "the drill of all tiers" if consent.is_for_standby else PURPOSES[consent.purpose]
    yield f"  purpose: {consent.purpose}  # {meaning}"
    if consent.scope is not None:
        yield f"  scope: {consent.scope}"
    if consent.own_tests:
        yield f"  own_tests: {_list(consent.own_tests)}"
    yield f"  not_before: {consent.not_before.isoformat(timespec='seconds')}"
    yield f"  not_after: {consent.not_after.isoformat(timespec='seconds')}"
    if consent.window is not None:
        remark = "  # delete this line to run by day too" if consent.is_for_nights else ""
        yield f"  window: {_recurring(consent.window)}{remark}"


def _faults(consent: ProposedConsent) -> Iterator[str]:
    yield f"  faults: {_list(consent.faults)}"
    yield f"  targets: {'all' if consent.targets == ALL else _list(consent.targets)}"
    if consent.site_reset:
        yield "  site_reset: true"
    if consent.combined:
        yield "  combined: true"


def _guests(consent: ProposedConsent) -> Iterator[str]:
    """Yield the YAML lines that say what may happen to production guests."""
    if not (consent.is_for_standby and never_crashes(consent.production)):  # a drill only restores
        yield f"  production: {consent.production}  # {MODES[consent.production]}"
    if consent.clean_stops:
        yield f"  clean_stops: {_list(consent.clean_stops)}  # they are restarted or shut down"
    if consent.stops_for_memory:
        yield f"  stops_for_memory: {_list(consent.stops_for_memory)}  # shut down to make room"
    if consent.restart_once:
        yield f"  restart_once: {_list(consent.restart_once)}  # on another node, to time their boot"
    if consent.max_downtime is not None:
        yield f"  max_downtime: {_duration(consent.max_downtime)}  # of one guest in one run"
    if consent.bystanders == ALL:
        yield "  bystanders: all  # any guest may be migrated live, also a new one"
    elif consent.bystanders is None:
        yield "  # bystanders: not known without a connection to the cluster"
    elif consent.bystanders:
        yield f"  bystanders: {_list(consent.bystanders)}"
    if consent.stay_down:
        yield f"  stay_down: {_list(consent.stay_down)}  # HA's rules leave them no other node"


def _first_loss(consent: ProposedConsent) -> Iterator[str]:
    if consent.after_first_loss == "ask":
        yield "  after_first_loss: ask  # or continue, if nobody watches the run"
    elif consent.after_first_loss == "continue":
        yield "  after_first_loss: continue"


def _inherited_limits(present: Consent) -> Iterator[str]:
    """Yield the YAML lines that the new consent takes over from the present one."""
    if present.never_touch.guests or present.never_touch.nodes:
        yield "  never_touch:"
        yield f"    guests: {_list(present.never_touch.guests)}"
        yield f"    nodes: {_list(present.never_touch.nodes)}"
    if "storage_cut" in present.model_fields_set:
        yield f"  storage_cut: {present.storage_cut:g} s"
    if present.without_dead_men:
        yield "  without_dead_men: true  # a node stays off if the test machine fails during a power cut"
    if present.approval is not None:
        yield "  approval:"
        yield f"    file: {_text(str(present.approval.file))}"
        yield f"    allowed_signers: {_text(str(present.approval.allowed_signers))}"


def _recurring(window: Window) -> str:
    weeks = f"weeks: {list(window.weeks)}, " if window.weeks else ""
    hours = f"opens: {_text(window.opens)}, closes: {_text(window.closes)}"
    return f"{{days: {_list(window.days)}, {weeks}{hours}, zone: {_text(window.zone)}}}"


def _duration(seconds: int) -> str:
    return f"{seconds} s" if seconds % 60 else f"{seconds // 60} min"


def _text(value: str) -> str:
    """Return the text as YAML, in quotes unless it is a plain word."""
    is_word = re.fullmatch(r"[A-Za-z][A-Za-z0-9._/-]*( [A-Za-z0-9._/-]+)*", value)
    if is_word and value.lower() not in _NOT_TEXTS:
        return value
    return json.dumps(value, ensure_ascii=not value.isprintable())


def _list(values: Iterable[str]) -> str:
    return f"[{', '.join(map(_text, values))}]"
