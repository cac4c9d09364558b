"""Whether a guest is the one that it was: its pages, host name and clock.

Its marks are read before the first fault of a run. They stay in memory, since a page may contain what no journal
should.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from cryptography import x509
from cryptography.x509.oid import NameOID

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.agent import Agent
from pytest_pveha.handles.guests.application import Page
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.busy_agents import despite_freeze
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.guest_systems import guest_systems
from pytest_pveha.terms.finding import Finding, Premise, define
from pytest_pveha.terms.guest_os import identities
from pytest_pveha.terms.replaced_guests import is_replaced

LOOKS = 3
"""How often a page is read at first. What differs between these answers isn't compared later."""
APART = 1.0
"""Seconds between these looks."""
GUEST_TIMEOUT = 4.0
"""Seconds for an answer of a guest."""
CLOCK = 10.0
"""Seconds by which a guest's clock may differ from ours."""
MOST = 0.5
"""The part of a page's stable text that must be there again: news and offers change."""
FILLED = 2 / 3
"""The part of a page's number of texts that it must have again: news replace each other."""

EXPIRED = ", expired"

OTHER_PAGE: Final = define(
    "guest-shows-other-page",
    "{subject} shows a different web page on {node} than before the fault",
    "Open {page}, and check that the application has its data and its database on every node",
    "warning",
)
OTHER_CERTIFICATE: Final = define(
    "guest-has-other-certificate",
    "{subject} presents a different or expired certificate on {node}",
    "Check that the server of {page} finds its current certificate when it starts",
    disproves=Premise.GUEST,
)
OTHER_NAME: Final = define(
    "guest-has-other-name",
    "{subject} has the host name {name} on {node}, instead of {before}",
    "Check that the guest starts from its own disk on every node, and its cloud-init settings",
    disproves=Premise.GUEST,
)
WRONG_CLOCK: Final = define(
    "guest-clock-wrong",
    "the clock of {subject} is {seconds:duration} {direction} on {node}",
    "Check the VM's option `localtime`, and that its time service starts at boot",
    disproves=Premise.NOTHING,
)
AGENT_OR_PAGE_SILENT: Final = define(
    "guest-not-identified",
    "we can't tell whether {subject} works on {node}",
    "Open the guest's console, and check that it has booted and that its agent and application start at boot",
    "unknown",
)

_ERROR = re.compile(
    r"\b(?:error establishing|(?:database|fatal|server|application|connection) error|service unavailable|bad gateway|"
    r"connection refused|uncaught exception|most recent call last|under maintenance|it works|default page)\b",
    re.IGNORECASE,
)
_TAG = re.compile(r"(<[^>]*>)")
_BARE = re.compile(r"<[/!]?[\w-]*(?: html)?\s*/?>", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Marks:
    """What identifies a guest. An empty or None value wasn't observed."""

    pages: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """URL → texts that were the same each time."""
    certificates: Mapping[str, str] = field(default_factory=dict)
    """URL → for whom the server's certificate is, and by whom."""
    name: str | None = None
    clock: bool = False
    """Whether its clock could be read and was right."""


def was_replaced(site: Site, sid: str, since: float, nodes: Collection[str], identity: str = "") -> bool:
    """Return whether somebody has destroyed the guest since then (epoch s), or its VMID has another guest now.

    Args:
        nodes: those on which it may have been destroyed. Only the ones that are online are asked.
        identity: the one that it had then, if that is known. It also shows a replacement whose task is lost.

    Raises:
        SiteError: a node's tasks can't be read.
    """
    task_types = []
    for node in site.cluster.online_nodes():
        if node in nodes and node in site.nodes:
            task_types += [task.type for task in site.cluster.guest_tasks(sid, node, since) if not task.error]
    present = identities(guest_systems(site, [sid])) if identity else {}
    return is_replaced(identity, present.get(sid, ""), task_types)


def read_marks(observer: Observer, guests: Collection[Guest]) -> dict[str, Marks]:
    """Return what identifies each guest. Each page is fetched ``LOOKS`` times, and only its stable texts are kept."""
    site = observer.site
    texts: dict[str, frozenset[str]] = {}
    certificates: dict[str, str] = {}
    pages = [page for guest in guests for page in guest.pages]
    for attempt in range(LOOKS if pages else 0):
        if attempt:
            site.clock.sleep(APART)
        for page in pages:
            text, certificates[page.url] = _fetch_page(observer, page) or (frozenset(), "")
            texts[page.url] = texts.get(page.url, text) & text  # what every fetch so far has had
    places: dict[str, str] = {}
    with suppress(SiteError):
        places = {sid: row.node for sid, row in site.cluster.guests().items()}
    return {guest.sid: _marks(observer, guest, places.get(guest.sid, ""), texts, certificates) for guest in guests}


def _marks(
    observer: Observer, guest: Guest, node: str, texts: Mapping[str, frozenset[str]], certificates: Mapping[str, str]
) -> Marks:
    """Return what identifies the guest after a failover: its pages, certificates, host name, and a correct clock.

    ``texts`` and ``certificates`` were read before, for all guests, and are keyed by URL.
    """
    name, ahead = _name_and_clock_offset(observer, guest, node)
    return Marks(
        {page.url: texts[page.url] for page in guest.pages if texts.get(page.url)},
        {page.url: certificates[page.url] for page in guest.pages if certificates.get(page.url)},
        name,
        ahead is not None and abs(ahead) <= CLOCK,
    )


def _fetch_page(observer: Observer, page: Page) -> tuple[frozenset[str], str] | None:
    """Return the page's texts and whose certificate its server has; None if it doesn't answer as it should."""
    clock = observer.site.clock
    try:
        answer = page.get(clock, clock.deadline(max(GUEST_TIMEOUT, page.timeout or 0)))
    except SiteError:
        return None
    if answer.status != page.expect or page.contains.encode() not in answer.body:
        return None
    return texts_of(answer.body.decode(errors="replace")), issued_to(answer.certificate, clock.now().utc / SECOND)


def texts_of(page: str) -> frozenset[str]:
    """Return a page's texts, and its tags with attributes. Bare tags are the same on every page."""
    pieces = (piece.strip() for piece in _TAG.split(page.replace("\n", "<>")))
    return frozenset(piece for piece in pieces if piece and not _BARE.fullmatch(piece))


def issued_to(certificate: bytes, now: float = 0.0) -> str:
    """Describe a certificate by what a renewal doesn't change: its names, its issuer, and whether it has expired.

    Args:
        now: the moment at which it must not have expired (epoch s).
    """
    if not certificate:
        return ""
    try:
        parsed = x509.load_der_x509_certificate(certificate)
        issuer = parsed.issuer.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
        subject = parsed.subject.rfc4514_string()
        with suppress(x509.ExtensionNotFound):
            names = parsed.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
            subject = ", ".join(sorted(str(name.value) for name in names))
    except ValueError:
        return ""
    expired = EXPIRED if parsed.not_valid_after_utc.timestamp() < now else ""
    return f"{subject}, issued by {(issuer[0] if issuer else parsed.issuer).rfc4514_string()}{expired}"


def _name_and_clock_offset(observer: Observer, guest: Guest, node: str) -> tuple[str | None, float | None]:
    """Return a VM's host name, and the seconds by which its clock is ahead of ours; None for what it doesn't say."""
    site = observer.site
    agent = site.inside(guest.sid, node) if node and site.cluster.proxmox else None
    if not isinstance(agent, Agent):
        return None, None

    def ask() -> tuple[str, tuple[int, Instant, Instant]]:
        return agent.host_name(site.clock.deadline(GUEST_TIMEOUT)), agent.time(site.clock.deadline(GUEST_TIMEOUT))

    try:
        name, (guest_time, asked, answered) = despite_freeze(site, guest.sid, node, ask)
    except SiteError:
        return None, None
    return name, (guest_time - (asked.utc + answered.utc) / 2) / SECOND


def compare(observer: Observer, guest: Guest, node: str, before: Marks) -> list[Finding]:
    """Return how the guest's pages, certificates, host name and clock on that node differ from ``before`` the fault."""
    sid = guest.sid
    findings = list[Finding]()
    silent = list[str]()
    for page in guest.pages:
        if page.url not in before.pages:
            continue
        if (shown := _fetch_page(observer, page)) is None:
            silent.append(f"{page} doesn't respond")
            continue
        texts, certificate = shown
        if how := _differs(before.pages[page.url], texts):
            findings.append(OTHER_PAGE(sid, f"{page} {how}", node=node, page=str(page)))
        was = before.certificates.get(page.url)
        if was and certificate not in (was, was.removesuffix(EXPIRED)):  # an expired one may have been renewed
            findings.append(OTHER_CERTIFICATE(sid, f"{was} → {certificate or 'none'}", node=node, page=str(page)))
    if before.name is not None:
        name, ahead = _name_and_clock_offset(observer, guest, node)
        if name is None:
            silent.append("its agent responded before the fault, and doesn't now")
        elif name != before.name:
            findings.append(OTHER_NAME(sid, node=node, name=name, before=before.name))
        if before.clock and ahead is not None and abs(ahead) > CLOCK:
            direction = "ahead" if ahead > 0 else "behind"
            findings.append(WRONG_CLOCK(sid, node=node, seconds=round(abs(ahead)), direction=direction))
    if silent:
        findings.append(AGENT_OR_PAGE_SILENT(sid, "; ".join(silent), node=node))
    return findings


def _differs(stable: frozenset[str], shown: frozenset[str]) -> str:
    """Return why these texts are of another page than the stable ones; empty if they aren't."""
    if stable - shown and (errors := sorted(_errors(shown) - _errors(stable))):
        return f"says {errors[0]!r}"
    if len(shown) < FILLED * len(stable) or len(stable & shown) < MOST * len(stable):
        return f"has only {len(stable & shown)} of its {len(stable)} texts"
    return ""


def _errors(texts: frozenset[str]) -> set[str]:
    """Return the words in a page's texts, outside its tags, with which error pages and default pages are written."""
    outside_tags = [text for text in texts if not text.startswith("<")]
    return {word.lower() for text in outside_tags for word in _ERROR.findall(text)}


def unobserved(guest: Guest, before: Marks) -> str:
    """Return which marks of the guest can't be compared, in words; empty if all can."""
    missing: Iterator[str] = (
        what
        for what, there in (
            ("its page (no `http` among its probes, or no text of it is always the same)", bool(before.pages)),
            ("its host name (no guest agent responds)", before.name is not None),
            ("its clock", before.clock),
            ("whether it can write (no `canary`)", guest.canary),
        )
        if not there
    )
    return ", ".join(missing)
