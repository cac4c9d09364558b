"""One look at a site, as a value. ``run/read_present_site.py`` takes it, and the rules of the acceptance read it."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any, Final

from pytest_pveha.judge import recorded_findings
from pytest_pveha.logbook import upgrade
from pytest_pveha.logbook.kinds import GateCheck, GuestOutlook, TakeoverTurn
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.found_guests import Found, found_from_json, found_to_json
from pytest_pveha.terms.left_out import WAIVED
from pytest_pveha.terms.repairs import Repair

_LIST_BACKUPS: Final = ("backups-recent", "standby-backup-old")


@dataclass(frozen=True, slots=True)
class ListedRun:
    """A line of the list. Verdict and digest are empty until the run has ended."""

    run: str
    folder: str
    """The name of its folder, which begins with the run's start."""
    verdict: str = ""
    journal_sha256: str = ""


@dataclass(frozen=True, slots=True)
class CheckAnswer:
    """What a readiness check has found."""

    id: str
    findings: tuple[Finding, ...] = ()
    is_answered: bool = True
    """False if it couldn't tell, or wasn't asked."""
    blocks: bool = False
    saw: str = ""
    doubt_during_work: Finding | None = None
    """What a failure would mean, if the check needs every node, and one was in maintenance or a guest migrated."""

    @classmethod
    def of(cls, row: GateCheck) -> CheckAnswer:
        if row.answer == recorded_findings.NOT_THERE or any(finding.code == WAIVED.name for finding in row.findings):
            return cls(row.id)
        return cls(row.id, tuple(recorded_findings.of_check(row)), row.answer in ("yes", "no"), row.blocks, row.saw)

    @classmethod
    def from_json(cls, row: Mapping[str, Any]) -> CheckAnswer:
        findings = tuple(map(Finding.from_json, row["findings"]))
        doubt = row.get("doubt_during_work")
        return cls(
            row["id"], findings, row["is_answered"], row["blocks"], row["saw"], doubt and Finding.from_json(doubt)
        )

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
    backed_up: int = 0
    """When its newest backup was taken (epoch s); 0 if we know of none."""
    memory_for_copy: int = 0
    space_for_copy: int = 0
    """The bytes that its restored copy could have now; 0 if they weren't read."""
    not_enabled: tuple[str, ...] = ()
    """The services that run in it, and that its next boot wouldn't start."""
    enabled: tuple[str, ...] = ()
    """The services that run in it, and that a boot must bring back."""


@dataclass(frozen=True, slots=True)
class PresentSite:
    """One look at the site. What couldn't be read is empty."""

    nodes: frozenset[str] = frozenset()
    pve: Mapping[str, str] = field(default_factory=dict)
    """Node → its version of Proxmox VE."""
    software: Mapping[str, Any] = field(default_factory=dict)
    """Node → what it runs, as in a journal's first line."""
    runs: Sequence[ListedRun] = ()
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
    unread_journals: str = ""
    """A warning, if the last search for outages couldn't read all journals."""
    obstacles: Mapping[str, Sequence[Finding]] = field(default_factory=dict)
    """Node → why a run couldn't empty it now. It lacks the nodes for which that wasn't read."""
    repairs: Sequence[Repair] = ()
    """Advice, which no rule reads."""

    @property
    def is_live(self) -> bool:
        """Whether the site was read just now."""
        return bool(self.nodes or self.pve) and self.after is None

    def is_newer_than(self, folder: str) -> bool:
        """Return whether this look was taken after the run with that folder. One that wasn't stored always is."""
        return self.after is None or self.after >= folder

    def to_json(self) -> dict[str, Any]:
        """Return this look at the site for storing. ``unchecked``, ``renewals`` and ``repairs`` aren't kept."""
        return {
            "nodes": sorted(self.nodes),
            "runs": [asdict(run) for run in self.runs],
            "guests": self.guests and {sid: asdict(guest) for sid, guest in self.guests.items()},
            "found": found_to_json(self.found),
            "checks": [asdict(check) for check in self.checks],
            "unread_journals": self.unread_journals,
            "obstacles": {node: [why.to_json() for why in whys] for node, whys in self.obstacles.items()},
            "takeovers": [turn.to_json() for turn in self.takeovers],
            **{key: getattr(self, key) for key in ("pve", "software", "settings", "configuration", "after")},
        }

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> PresentSite:
        """Return what ``to_json`` described. Raises LookupError, TypeError or AttributeError for anything else."""
        data = upgrade.look({**data})
        guests = {}
        for sid, row in (data["guests"] or {}).items():
            outlook = row["outlook"] and GuestOutlook.from_json(row["outlook"])
            services = {key: tuple(row.get(key, ())) for key in ("not_enabled", "enabled")}
            guests[sid] = HaGuest(**{**row, "outlook": outlook, **services})
        return cls(
            nodes=frozenset(data["nodes"]),
            pve={**data["pve"]},
            software={**data["software"]},
            runs=[ListedRun(**row) for row in data["runs"]],
            guests=None if data["guests"] is None else guests,
            found=found_from_json(data["found"]),
            checks=list(map(CheckAnswer.from_json, data["checks"])),
            settings={**data["settings"]},
            configuration={**data["configuration"]},
            after=str(data["after"]),
            takeovers=tuple(map(TakeoverTurn.from_json, data.get("takeovers", ()))),
            unread_journals=data.get("unread_journals", ""),
            obstacles={node: list(map(Finding.from_json, whys)) for node, whys in data.get("obstacles", {}).items()},
        )
