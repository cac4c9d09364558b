"""Reads the site as it is now: its readiness checks, nodes, versions, settings, HA guests, and runs made elsewhere."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any, Final

from pytest_pveha.errors import CantTell, NotMet, PvehaError, SiteError
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge import recorded
from pytest_pveha.logbook.kinds import GateCheck, GuestOutlook, RecoveryTimes, TakeoverTurn
from pytest_pveha.observe.condition import ask, wait_until
from pytest_pveha.observe.ha import nobody_moves
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.guest_systems import guest_systems, identities
from pytest_pveha.observe.site_facts.renewals import renewals
from pytest_pveha.observe.site_facts.standby import Takeover
from pytest_pveha.observe.state import configuration, settings, software
from pytest_pveha.observe.watchers.agents import lacks_agent
from pytest_pveha.passes import in_parallel, one_pass
from pytest_pveha.readiness import organisation
from pytest_pveha.readiness.check import REGISTERED, CheckResult
from pytest_pveha.readiness.silent import each_node_asked
from pytest_pveha.run import run_list
from pytest_pveha.run.forecast.outlook import outlook
from pytest_pveha.run.found_guests import is_test_guest, keeps_running, with_found_guests
from pytest_pveha.run.gate import shared_checks
from pytest_pveha.run.interlock_check import INTERLOCK
from pytest_pveha.run.read_only import one_connection, unrecorded_observer, visited
from pytest_pveha.run.ready_checks import interlock_objections, other_checks, standby_checks
from pytest_pveha.scenario.takeover_steps import planned_turn, takeover_steps
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.found_guests import Found, found_from_json, found_to_json
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.left_out import WAIVED

_ARRIVES: Final = 60.0
"""Seconds to wait for guests that HA is moving."""
_LIST_BACKUPS: Final = ("backups-recent", "standby-backup-old")


@dataclass(frozen=True, slots=True)
class CheckAnswer:
    """What a readiness check has found."""

    id: str
    findings: tuple[Finding, ...] = ()
    is_answered: bool = True
    """False if it couldn't tell, or wasn't asked."""
    blocks: bool = False
    saw: str = ""
    during_work: bool = False
    """Whether a node was in maintenance, or a guest migrated."""

    @classmethod
    def of(cls, row: GateCheck) -> CheckAnswer:
        if row.answer == recorded.NOT_THERE or any(finding.code == WAIVED.name for finding in row.findings):
            return cls(row.id)
        blocks = any(checks[row.id].blocks for checks in REGISTERED.values() if row.id in checks)
        return cls(row.id, tuple(recorded.of_check(row)), row.answer in ("yes", "no"), blocks, row.saw)

    @property
    def has_listed_backups(self) -> bool:
        return self.is_answered and self.id in _LIST_BACKUPS


@dataclass(frozen=True, slots=True)
class HaGuest:
    """A production guest that HA keeps running."""

    name: str
    node: str
    has_agent: bool = True
    """False only for a VM that is known to have none."""
    identity: str = ""
    outlook: GuestOutlook | None = None
    """What would become of it now; None if that is unknown."""
    failed_starts: Mapping[str, int] = field(default_factory=dict)
    """Each other node on which its last start failed → when (epoch s)."""


@dataclass(frozen=True, slots=True)
class PresentSite:
    """One look at the site. What couldn't be read is empty."""

    nodes: frozenset[str] = frozenset()
    pve: Mapping[str, str] = field(default_factory=dict)
    """Node → its version of Proxmox VE."""
    software: Mapping[str, Any] = field(default_factory=dict)
    """Node → what it runs, as in a journal's first line."""
    runs: Sequence[run_list.ListedRun] = ()
    unchecked: Sequence[str] = ()
    """A sentence for each thing that couldn't be read."""
    renewals: Sequence[str] = ()
    """A warning for each token, consent or certificate that somebody must renew."""
    guests: Mapping[str, HaGuest] | None = None
    """By their ids; None if they weren't read."""
    found: Found | None = None
    """All guests, if the inventory selects them by rules."""
    checks: Sequence[CheckAnswer] = ()
    settings: Mapping[str, str] = field(default_factory=dict)
    configuration: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """These two are as in a snapshot."""
    after: str | None = None
    """For a look that was kept: the folder of the site's newest run at that time."""
    takeovers: Sequence[TakeoverTurn] = ()
    """The steps of a standby's runbook that a drill could take now."""

    @property
    def is_live(self) -> bool:
        """Whether the site was read just now."""
        return bool(self.nodes or self.pve) and self.after is None

    def is_newer_than(self, folder: str) -> bool:
        """Return whether this look was taken after the run with that folder. One that wasn't stored always is."""
        return self.after is None or self.after >= folder

    def to_json(self) -> dict[str, Any]:
        """Return this look at the site for storing. ``unchecked`` and ``renewals`` aren't kept."""
        return {
            "nodes": sorted(self.nodes),
            "runs": [asdict(run) for run in self.runs],
            "guests": self.guests and {sid: asdict(guest) for sid, guest in self.guests.items()},
            "found": found_to_json(self.found),
            "checks": [asdict(check) for check in self.checks],
            "takeovers": [turn.to_json() for turn in self.takeovers],
            **{key: getattr(self, key) for key in ("pve", "software", "settings", "configuration", "after")},
        }

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> PresentSite:
        """Return what ``to_json`` described. Raises LookupError, TypeError or AttributeError for anything else."""
        guests, checks = {}, []
        for sid, row in (data["guests"] or {}).items():
            guests[sid] = HaGuest(**{**row, "outlook": row["outlook"] and GuestOutlook.from_json(row["outlook"])})
        for row in data["checks"]:
            checks.append(CheckAnswer(**{**row, "findings": tuple(map(Finding.from_json, row["findings"]))}))
        return cls(
            nodes=frozenset(data["nodes"]),
            pve={**data["pve"]},
            software={**data["software"]},
            runs=[run_list.ListedRun(**row) for row in data["runs"]],
            guests=None if data["guests"] is None else guests,
            found=found_from_json(data["found"]),
            checks=checks,
            settings={**data["settings"]},
            configuration={**data["configuration"]},
            after=str(data["after"]),
            takeovers=tuple(map(TakeoverTurn.from_json, data.get("takeovers", ()))),
        )


def look(inventory: InventoryFile) -> PresentSite:
    """Read the site, as far as it responds."""
    try:
        with one_connection(inventory):
            inventory = with_found_guests(inventory)
            with visited(inventory) as site:
                return read_site(inventory, site)
    except PvehaError as error:
        return unseen(inventory, str(error))


def unseen(inventory: InventoryFile, why: str) -> PresentSite:
    """Return what is known without a connection."""
    sentence = f"Readiness, updates and other machines' runs weren't checked, because the cluster wasn't read ({why})."
    return PresentSite(runs=run_list.on_this_machine(inventory), unchecked=[sentence])


def read_site(inventory: InventoryFile, site: Site) -> PresentSite:
    """Read a connected site. The inventory must have the guests that its rules select. Raises SiteError."""
    members, observer = site.cluster.membership(), unrecorded_observer(site)
    if members.cluster != inventory.model.cluster.name:
        return unseen(inventory, f"the site responds as cluster {members.cluster}")
    online = [node for node, is_online in members.online.items() if is_online]
    runs, unchecked = run_list.on_this_machine(inventory), []
    try:
        runs += run_list.on_the_cluster(site)
    except SiteError as error:
        unchecked.append(f"Other machines' runs weren't checked, because the cluster's list wasn't read ({error}).")
    installed = software.read(observer)
    if silent := sorted(members.online.keys() - installed.keys()):
        unchecked.append(f"Updates weren't checked on {', '.join(silent)}, because the versions couldn't be read.")
    guests, work_in_progress = None, ""
    try:
        if site.cluster.proxmox:
            work_in_progress = _work_in_progress(observer)
            # without a node, a forecast would describe that, and not the guests
            guests = _ha_guests(inventory, site, with_outlooks=len(online) == len(members.online))
    except SiteError as error:
        unchecked.append(f"New HA guests weren't checked, because the guests couldn't be read ({error}).")
    if work_in_progress:
        unchecked.append(f"A part of the readiness wasn't checked, because {work_in_progress}.")
    takeovers: Sequence[TakeoverTurn] = ()
    try:
        takeovers = planned_takeovers(inventory, site)
    except SiteError as error:
        unchecked.append(f"The runbook's steps weren't compared with the drill's, because they are unknown ({error}).")
    with each_node_asked(observer):
        return PresentSite(
            nodes=frozenset(members.online),
            pve=site.versions(),
            software=installed,
            runs=run_list.merged(runs),
            unchecked=unchecked,
            renewals=renewals(inventory, site),
            guests=guests,
            found=inventory.found,
            checks=list(_checks(inventory, observer, takeovers, is_at_rest=not work_in_progress)),
            settings=settings.of_the_cluster(observer),
            configuration=configuration.read(observer, [node for node in online if node in site.nodes.names]),
            takeovers=takeovers,
        )


def planned_takeovers(inventory: InventoryFile, site: Site) -> Sequence[TakeoverTurn]:
    """Return the steps of the runbook that a drill could take now; none unless the site is a standby."""
    if inventory.model.standby is None:
        return ()
    takeover = Takeover(site)
    with one_pass(site.clock):
        steps = takeover_steps(takeover, inventory.model.objectives)
    return tuple(planned_turn(takeover, step) for step in steps if step.hindrance is None)


def _work_in_progress(observer: Observer) -> str:
    """Return a clause if a node is in maintenance or a guest still migrates after a minute; else empty."""
    if nodes := sorted(observer.site.cluster.manager().maintenance):
        return f"a node is in maintenance ({', '.join(nodes)})"
    if ask(nobody_moves().ask, observer).verdict == "yes":  # a wait would make a plan read the whole site again
        return ""
    try:
        wait_until(nobody_moves(), _ARRIVES, observer)
    except (NotMet, CantTell):
        if any(row.lock == "migrate" for row in observer.site.cluster.guests().values()):
            return "a guest is migrating"
    return ""


def _checks(
    inventory: InventoryFile, observer: Observer, takeovers: Sequence[TakeoverTurn], *, is_at_rest: bool
) -> Iterator[CheckAnswer]:
    """Yield the answer of each readiness check. The interlock is asked only if no maintenance or move is under way."""
    for result in (*shared_checks(observer), *other_checks(inventory, observer, interlock=False)):
        yield replace(CheckAnswer.of(result.row), during_work=not is_at_rest)
    for result in standby_checks(inventory, observer, [turn.guest for turn in takeovers]):
        yield replace(CheckAnswer.of(result.row), blocks=True)
    objections = interlock_objections(inventory, observer) if is_at_rest else None
    yield CheckAnswer(INTERLOCK, objections or (), is_answered=objections is not None)
    for check in (organisation.fence_network(inventory), organisation.runbook(inventory)):
        if not isinstance(check, str):
            yield CheckAnswer.of(CheckResult(check, ask(check.ask, observer)).row)


def _ha_guests(inventory: InventoryFile, site: Site, *, with_outlooks: bool) -> dict[str, HaGuest]:
    """Return the production guests that HA keeps running, by id."""
    with one_pass(site.clock):
        rows = site.cluster.guests()
        test_guests = {sid for sid, row in rows.items() if is_test_guest(inventory.written, row)}
        sids = [sid for sid, state in site.cluster.wanted().items() if keeps_running(state) and sid not in test_guests]
        identity_of = identities(guest_systems(site, sids))
        cluster = ClusterState(site, after_maintenance=True)
        start_tasks_by_vmid = cluster.past_starts
        outlooks = outlook(cluster, rtos={}, test_guests={}, earlier=RecoveryTimes()).guests if with_outlooks else {}

        def read(sid: str) -> HaGuest:
            """Describe the guest, with the other nodes on which its last start failed."""
            if (row := rows.get(sid)) is None:  # HA also names the guests that our token may not see
                return HaGuest("", "")
            has_agent = not lacks_agent(site, sid, row.node)
            its_outlook = None if row.lock == "migrate" else outlooks.get(sid)  # its node is about to change
            last_starts = {task.node: task for task in start_tasks_by_vmid.get(GuestId.of(sid).number, ())}
            failed = {node: task.began for node, task in last_starts.items() if task.error and node != row.node}
            return HaGuest(row.name, row.node, has_agent, identity_of.get(sid, ""), its_outlook, failed)

        return in_parallel(sids, read)
