"""Why a requirement isn't proven. A gap is a code with fields, and its code gives the state and the sentences.

To explain a sentence of a record, find it here, and then find the rule that returns its code.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from string import Formatter
from typing import Any, Final

from pytest_pveha.acceptance.sealed_runs import Result
from pytest_pveha.terms import words
from pytest_pveha.terms.autostart import how_to_start_at_boot
from pytest_pveha.terms.completeness import State
from pytest_pveha.terms.durations import length, limit
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.lists import listed, named_ports
from pytest_pveha.terms.words import as_sentence


class Lack(Enum):
    """The part of a guest's proof that is missing."""

    FORECAST = auto()
    BOOT = auto()
    COPY = auto()
    """Something that only the boot of a restored copy can show."""
    FAILOVER = auto()
    NODE_TEST = auto()
    """Something that only the test of a further node can show."""


@dataclass(frozen=True, slots=True)
class ProofGap:
    """What keeps one requirement from being proven. Two gaps are equal if they have the same code and fields."""

    code: GapCode
    fields: Mapping[str, Any]
    """The facts that make it this gap, as JSON values."""
    why: str = field(compare=False)
    remedy: str = field(compare=False)
    """These two are whole sentences for people. No rule compares them."""
    lacks: Lack | None = field(default=None, compare=False)
    result: Result | None = field(default=None, compare=False)
    """The unaccepted result that a later one must replace."""


@dataclass(frozen=True, slots=True)
class GapCode:
    """A kind of gap. Calling it makes one."""

    name: str
    state: State
    why: str = "{details}"
    remedy: str = ""
    """These two may name ``{details}`` and fields. ``{rto:limit}`` writes a field with one of ``_FORMATS``."""
    lacks: Lack | None = None

    def __call__(self, details: str = "", remedy: str = "", result: Result | None = None, **fields: Any) -> ProofGap:
        """Make a gap. ``details`` is only for people, and ``remedy`` replaces the code's own."""
        why, usual_remedy = (_Words().format(text, details=details, **fields) for text in (self.why, self.remedy))
        return ProofGap(self, fields, why, remedy or usual_remedy, self.lacks, result)

    def because_of(self, cause: Finding, result: Result | None = None) -> ProofGap:
        """Make the gap that a finding explains, with that finding's text and remedy."""
        remedy = as_sentence(cause.remedy or "Remove that cause")
        return self(as_sentence(cause.text), remedy, result, cause=cause.code, subject=cause.subject)


_FORMATS: Final[Mapping[str, Callable[[Any], str]]] = {
    "": str,
    "and": " and ".join,
    "or": " or ".join,
    "listed": listed,
    "ports": named_ports,
    "words": " ".join,
    "autostart": lambda names: as_sentence(how_to_start_at_boot(names)).removesuffix("."),
    "length": length,
    "limit": limit,
    "sentence": words.sentence,
}


class _Words(Formatter):
    def format_field(self, value: Any, format_spec: str) -> str:
        return _FORMATS[format_spec](value)


_MISSING = State.MISSING
_FAILED = State.FAILED
_UNPROVABLE = State.UNPROVABLE
_EXCEPTED = State.EXCEPTED

# --- of any requirement

REJECTED: Final = GapCode("rejected", _FAILED)
UNCLEAR: Final = GapCode("unclear", _MISSING)
UNTESTED: Final = GapCode("untested", _MISSING)
RULED_OUT: Final = GapCode("ruled-out", _UNPROVABLE)
"""A run has found a lasting obstacle to its test."""
FORESEEN: Final = GapCode("foreseen", _UNPROVABLE)
"""A plan has found that its tests can't prove it. No record has this gap."""
CHECK_FAILS: Final = GapCode("check-fails", _FAILED)
CHECK_UNCLEAR: Final = GapCode("check-unclear", _MISSING)
RESTORE_REFUSED: Final = GapCode("restore-refused", _MISSING, "Run {run} was refused. {details}")
NO_REDUNDANCY: Final = GapCode("no-redundancy", _UNPROVABLE)
NOTHING_PROVEN: Final = GapCode(
    "nothing-proven", _MISSING, "Nothing can be proven on this cluster, and an acceptance needs at least one proof."
)

# --- of a node

_UPDATE_INVENTORY: Final = "Bring the inventory up to date with `pveha init --update`."
_UNPROTECT: Final = "Remove it from `consent.never_touch`."

NOT_IN_INVENTORY: Final = GapCode("not-in-inventory", _MISSING, "The inventory doesn't list it.", _UPDATE_INVENTORY)
NOT_IN_CLUSTER: Final = GapCode(
    "not-in-cluster", _MISSING, "The inventory lists it, but the cluster has no such node.", _UPDATE_INVENTORY
)
LOSS_REJECTED: Final = GapCode("loss-rejected", _FAILED, "A test that took it down was rejected.")
LOSS_UNCLEAR: Final = GapCode("loss-unclear", _MISSING, "Its last test wasn't accepted.")
LOSS_STALE: Final = GapCode("loss-stale", _MISSING, "Its last test no longer counts. {details}")
SOFTWARE_UNPROVEN: Final = GapCode("software-unproven", _MISSING, "Its last test no longer counts. {details}")
"""Its own proof holds, so the loss of another node can close this gap."""
WATCHDOG_UNTRIED: Final = GapCode(
    "watchdog-untried", _MISSING, "No test that still counts has seen its hardware watchdog ({driver}) reset it."
)
LOSS_PUT_OFF: Final = GapCode("loss-put-off", _MISSING)
"""The last run didn't test the node, for a cause that may pass."""
CABLE_FAILED: Final = GapCode("cable-failed", _FAILED)
CABLES_UNCLEAR: Final = GapCode("cables-unclear", _MISSING, "Its cable trial broke off: {details:sentence}")
NODE_PROTECTED: Final = GapCode("node-protected", _UNPROVABLE, "The consent protects it from all tests.", _UNPROTECT)

# --- of a classic test

ADD_POWER_CONTROL: Final = "Add `bmc`, `pdu` or `operator` to a node in the inventory."
ADD_OSDS: Final = "Add an OSD to each host, so that Ceph has a place for a rebuild."
_MEASURE_GUESTS: Final = "Add `test_guests` to the inventory, so that the test has guests to measure."

WAIVED: Final = GapCode("waived", _EXCEPTED, "The inventory waives it: {details:sentence}")
PARTLY_WAIVED: Final = GapCode("partly-waived", _EXCEPTED)
BACKUPS_UNSEEN: Final = GapCode(
    "backups-unseen",
    _MISSING,
    "The backups can no longer be listed: {details:sentence}",
    "Make the backup storage reachable again; `pvesm status` shows its state.",
)
RETURN_UNSEEN: Final = GapCode("return-unseen", _UNPROVABLE)
"""Only the process of the main figure's guest was seen to return, and no response."""
OBJECTIVE_MISSED: Final = GapCode(
    "objective-missed",
    _UNPROVABLE,
    "It missed its objective, and the inventory makes that only a warning.",
    "Remove the cause, or agree on another limit in `objectives`.",
)
NO_FIGURE: Final = GapCode("no-figure", _UNPROVABLE, "Its main figure wasn't measured.", _MEASURE_GUESTS)
IN_PART: Final = GapCode("in-part", _MISSING)
ONLY_IN_PART: Final = GapCode("only-in-part", _UNPROVABLE, remedy=_MEASURE_GUESTS)
POWER_NOT_CUT: Final = GapCode("power-not-cut", _MISSING)
"""The tested node was only isolated, and another one has power control."""
NO_POWER_CONTROL: Final = GapCode(
    "no-power-control",
    _UNPROVABLE,
    "Nothing can switch a node's power, so the test only isolates the node.",
    ADD_POWER_CONTROL,
)
SWITCHED_NODES_RULED_OUT: Final = GapCode(
    "switched-nodes-ruled-out",
    _UNPROVABLE,
    "We can switch only the power of {nodes:listed}, which can't be tested. Other nodes are only isolated.",
    ADD_POWER_CONTROL,
)
POLICY_STOPS_GUESTS: Final = GapCode(
    "policy-stops-guests",
    _UNPROVABLE,
    "HA stops guests for a reboot instead of migrating them (shutdown policy: {policy}).",
)
NO_PLACE_TO_REBUILD: Final = GapCode(
    "no-place-to-rebuild", _UNPROVABLE, "Ceph has no place to rebuild a lost OSD.", ADD_OSDS
)
NODE_NOT_EMPTIED: Final = GapCode("node-not-emptied", _MISSING)
"""A guest didn't shut down on the node that was tried, and another node can be tested."""
NO_NODE_EMPTIED: Final = GapCode("no-node-emptied", _UNPROVABLE)
NOTHING_TO_RESTORE: Final = GapCode(
    "nothing-to-restore",
    _UNPROVABLE,
    "No HA guest can be restored.",
    "Back up an HA guest. A VM without a guest agent also needs `copy-network` in the consent.",
)
PROGRAMS_FORBIDDEN: Final = GapCode("programs-forbidden", _UNPROVABLE)
"""The guest agent of a restored copy may run no programs. No setting of ours helps then."""
BACKUPS_UNFIT: Final = GapCode("backups-unfit", _UNPROVABLE)
"""The restores have passed, but that of an HA guest is open. It ends when each of those is repaired or accepted."""

# --- of a guest's restore

BACKUP_UNFIT: Final = GapCode("backup-unfit", _UNPROVABLE)

# --- of a guest: it would stay down, or be late

_SPEED_UP: Final = "Shorten its boot, or agree on a longer RTO in `objectives.tiers`."
_NO_PROMISE: Final = "If that is intended, list it under `guests` in the inventory with `ha: false`."
_WOULD_STAY_DOWN: Final = "It would stay down: {cause:sentence}"
_WOULD_MISS_RTO: Final = "It would miss its RTO of {rto:limit}."

OUT_OF_HA: Final = GapCode(
    "out-of-ha",
    _MISSING,
    "An RTO was promised for it, but HA no longer keeps it running.",
    f"Put it under HA again. {_NO_PROMISE}",
)
STAYS_DOWN: Final = GapCode("stays-down", _FAILED, _WOULD_STAY_DOWN, f"Remove that cause. {_NO_PROMISE}")
MAY_STAY_DOWN: Final = GapCode("may-stay-down", _UNPROVABLE, "It may stay down: {cause:sentence}", "Remove that cause.")
NOT_PROMISED: Final = GapCode(
    "not-promised", _EXCEPTED, f"The inventory promises no failover for it. {_WOULD_STAY_DOWN}"
)
WAS_LATE: Final = GapCode("was-late", _FAILED)
NO_RTO: Final = GapCode(
    "no-rto", _UNPROVABLE, "The inventory gives it no RTO.", "List it under `guests`, or use `find_guests`."
)
MISSES_RTO: Final = GapCode("misses-rto", _FAILED, _WOULD_MISS_RTO, _SPEED_UP)
MISSES_NEW_RTO: Final = GapCode("misses-new-rto", _FAILED, _WOULD_MISS_RTO, _SPEED_UP)
MAY_MISS_RTO: Final = GapCode(
    "may-miss-rto", _UNPROVABLE, "Its recovery may take {latest:length}, and its RTO is {rto:limit}."
)
TRIAL_FAILED: Final = GapCode(
    "trial-failed", _FAILED, "A trial failed on {nodes:or}, where HA would start it.", "Correct what the trial found."
)
ONLY_WARNED: Final = GapCode("only-warned", _UNPROVABLE, "{details} The inventory makes that only a warning.")
DOUBTED: Final = GapCode("doubted", _MISSING, "A test failed: {details:sentence}")
BOOT_UNFINISHED: Final = GapCode(
    "boot-unfinished",
    _UNPROVABLE,
    "It was still booting when we stopped waiting, after {seconds:length}.",
    "Find out what its boot waits for. If its copy is only slow without a network, raise `backup.restore.boot_within`.",
)
SERVICES_LOST: Final = GapCode(
    "services-lost",
    _UNPROVABLE,
    "It came back from our restart without {missing:listed}.",
    "Start what is missing, and make sure that it starts at boot. If it isn't needed, disable it, and change the "
    "guest's `probes` to the ports that are. Then restore a new backup of it, or test its node again.",
)
COPY_LACKS_SERVICES: Final = GapCode(
    "copy-lacks-services",
    _UNPROVABLE,
    "Its restored copy came up without {missing:listed}. It may need another machine that fails with it.",
    "If that is newer than its backup, back it up again. Otherwise first make sure that its services start at boot, "
    "and without other machines.",
)
NEEDS_DID_NOT_HELP: Final = GapCode(
    "needs-did-not-help",
    _UNPROVABLE,
    "Its restored copy came up without {missing:listed}, even when it could reach {needs:listed}.",
    "If that is newer than its backup, back it up again. Otherwise first make sure that it starts at boot, and that "
    "these guests don't wait for each other.",
)
SMALL_COPY_LACKS_SERVICES: Final = GapCode(
    "small-copy-lacks-services",
    _UNPROVABLE,
    "Its restored copy came up without {missing:listed}. It had only half its memory, because its node lacked more.",
    "Free the memory for a whole copy on one node. Then back it up again.",
)
NOT_ENABLED: Final = GapCode(
    "not-enabled",
    _UNPROVABLE,
    "It comes up without {missing:listed}, because nobody has enabled that.",
    "{missing:autostart}, make sure that it runs, and back it up again.",
)
MAY_MISS_RPO: Final = GapCode(
    "may-miss-rpo",
    _UNPROVABLE,
    "A failover may lose {seconds:length} of its data, and its RPO is {rpo:limit}.",
    "Replicate it more often with `pvesr update JOB --schedule '*/MINUTES'`, or promise a longer `rpo` for its tier.",
)
LACKS_MEMORY: Final = GapCode("lacks-memory", _UNPROVABLE)
CLUSTER_UNREADY: Final = GapCode("cluster-unready", _MISSING, "Its proof counts again once the cluster is ready.")

# --- of a guest: its boot hasn't shown all that it offers

ADD_PROBE: Final = "Give it a `tcp` probe of each port that its users need, under `guests` in the inventory."
OR_PROBE: Final = "Or give it a `tcp` probe of each port that its users need, under `guests` in the inventory."
ADD_AGENT: Final = "Install the guest agent, run `qm set {vmid} --agent 1`, restart the VM, and back it up."
ALLOW_PROGRAMS: Final = "Let its guest agent run programs, and back it up again."

SERVICES_UNSEEN: Final = GapCode(
    "services-unseen", _UNPROVABLE, "We see neither its services nor a port of it, so we can't tell when it is back."
)
BACKUP_LACKS_SERVICES: Final = GapCode(
    "backup-lacks-services", _UNPROVABLE, "Its backup is older than {missing:listed}.", "Back it up again."
)
BACKUP_LACKS_DATA: Final = GapCode(
    "backup-lacks-data",
    _UNPROVABLE,
    "Its copy booted without the data of {disks:listed}, and that may take less time.",
    "Include {disks:listed} in its backups, and back it up again.",
)
APPLICATION_UNASKED: Final = GapCode(
    "application-unasked",
    _UNPROVABLE,
    "Docker or systemd holds {ports:ports}, and no probe asked the application behind that after its restart.",
    "Give it a probe of {ports:ports} under `guests` in the inventory. If systemd holds a port, that must be `http`.",
)
APPLICATION_SILENT: Final = GapCode(
    "application-silent",
    _UNPROVABLE,
    "Docker or systemd holds {ports:ports}, and the application behind that didn't respond in its copy.",
    "Make sure that it starts at boot, and that the guest's own firewall lets any client reach it. Then back it up "
    "again.",
)
MAY_LACK_SERVICES: Final = GapCode(
    "may-lack-services",
    _UNPROVABLE,
    "It came up without {missing:listed}, and we can't tell whether its users need that.",
    "Give it `tcp` probes of just the ports that they need, at its own address, under `guests` in the inventory.",
)

# --- of a guest: it needs another machine

ONLY_RESTARTED: Final = GapCode(
    "only-restarted", _UNPROVABLE, "We saw it boot only while the other guests of its node ran, and it may need one."
)
NEEDS_GUEST_WITHOUT_HA: Final = GapCode(
    "needs-guest-without-ha",
    _UNPROVABLE,
    "It needs {needs:listed}, which HA doesn't restart.",
    "Make sure that {needs:listed} can run on another node, and run {details}.",
)
NEED_DID_NOT_JOIN: Final = GapCode(
    "need-did-not-join",
    _UNPROVABLE,
    "Its copy asked for {needs:listed}, and no copy of that ran beside it.",
    "Make sure that {needs:listed} can be restored too, that there is room for both copies, and that the consent has "
    "`closed-network`.",
)
NEEDS_MACHINE: Final = GapCode(
    "needs-machine",
    _UNPROVABLE,
    "Its restored copy came up without {missing:listed}, and asked for {needs:listed} in vain.",
)
NAME_MACHINES: Final = (
    "If it needs only {known}, and no node's failure stops {machines}, add {line} under `backup.restore.guests` in the "
    "inventory, and allow the restart that `pveha plan --preset acceptance --consent` then offers. Or make it start "
    "without that, and back it up again."
)
COPY_CANNOT_REACH: Final = GapCode(
    "copy-cannot-reach",
    _UNPROVABLE,
    "Its copy can't reach {needs:listed}.",
    "Make it start without that, back it up again, and remove its `needs` from the inventory.",
)
GIVES_UP: Final = GapCode(
    "gives-up",
    _UNPROVABLE,
    "It gives up if it starts before {needs:listed}, and HA may start them at once.",
    "Make its service retry, and back it up again.",
)
LEASED_BY_GUEST: Final = GapCode(
    "leased-by-guest",
    _UNPROVABLE,
    "It gets its address by DHCP from {needs:listed}, which may fail together with it.",
    "Give it a static address, and back it up again.",
)
MAY_GIVE_UP: Final = GapCode(
    "may-give-up",
    _UNPROVABLE,
    "It also asks for {needs:listed}. Its copy never worked, so we can't tell whether it waits for that.",
    "{details}. Otherwise make it start without the machines outside the cluster, and back it up again.",
)
MAY_WAIT_LONGER: Final = GapCode(
    "may-wait-longer",
    _UNPROVABLE,
    "We saw it wait {seconds:length} for {needs:listed}, which may take longer.",
    "Raise `backup.restore.boot_within`, or shorten the boot of {needs:listed}.",
)
NO_ROOM_TOGETHER: Final = GapCode(
    "no-room-together",
    _UNPROVABLE,
    "Not all copies of guests that fail together could boot at once. If they slow each other, its recovery may take "
    "{latest:length}, and its RTO is {rto:limit}.",
    "Make room for more copies: memory, space, and VMIDs in `backup.restore.ids`. Or agree on a longer RTO in "
    "`objectives.tiers`.",
)
NEED_UNPROVEN: Final = GapCode(
    "need-unproven",
    _UNPROVABLE,
    "It depends on {needs:listed}, whose return isn't proven.",
    "Prove {needs:listed} first.",
)
NEED_OPEN: Final = GapCode("need-open", _MISSING, "It depends on {needs:listed}, whose return isn't proven yet.")

# --- of a guest: a part of its proof is missing


def _lacking(lack: Lack, name: str, why: str) -> GapCode:
    return GapCode(name, _MISSING, why, lacks=lack)


NO_FORECAST: Final = _lacking(Lack.FORECAST, "no-forecast", "No run has seen it under HA.")
RTO_RAISED: Final = _lacking(Lack.FORECAST, "rto-raised", "Its last answer was for a shorter RTO.")
RTO_ADDED: Final = _lacking(Lack.FORECAST, "rto-added", "It had no RTO in the last run.")
FORECAST_STALE: Final = _lacking(Lack.FORECAST, "forecast-stale", "Its last answer no longer counts. {details}")
REPAIRED: Final = _lacking(Lack.FORECAST, "repaired", "What could have kept it down in the last run is gone.")
NEW_NEEDS: Final = _lacking(Lack.FORECAST, "new-needs", "It didn't use {needs:and} in the last run.")
NEW_HARDWARE: Final = _lacking(
    Lack.FORECAST, "new-hardware", "The last run was before a change of its {settings:listed}."
)
LONGER_WAIT: Final = _lacking(
    Lack.FORECAST,
    "longer-wait",
    "Start tasks, its own or those before it, take longer than the last run knew, so it may miss its RTO.",
)
BOOT_UNTIMED: Final = _lacking(Lack.BOOT, "boot-untimed", "Its boot was never timed.")
SERVICES_UNTIMED: Final = _lacking(Lack.BOOT, "services-untimed", "Its boot wasn't timed until its services were back.")
BOOT_CHANGED: Final = _lacking(
    Lack.BOOT, "boot-changed", "Its boot was timed before a change of its {settings:listed}."
)
NEW_SERVICES: Final = _lacking(Lack.BOOT, "new-services", "Its boot was timed without {services:listed}.")
BOOT_ELSEWHERE: Final = _lacking(
    Lack.BOOT, "boot-elsewhere", "Its boot was timed on storage {storage}, which isn't the one that it boots from."
)
BOOT_EXPIRED: Final = _lacking(Lack.BOOT, "boot-expired", "The time of its boot no longer counts. {details}")
RESTART_UNTIMED: Final = _lacking(
    Lack.BOOT, "restart-untimed", "Its copy can't reach {needs:listed}, so only a restart proves it."
)
MORE_GUESTS: Final = _lacking(
    Lack.BOOT, "more-guests", "HA may start other guests with it than when it was timed, so it may miss its RTO."
)
COPY_EXPIRED: Final = _lacking(
    Lack.COPY, "copy-expired", "What its restored copy has shown no longer counts. {details}"
)
COPY_UNTRIED: Final = _lacking(Lack.COPY, "copy-untried", "{details} A restored copy can show that.")
NEED_CHANGED: Final = _lacking(
    Lack.COPY, "need-changed", "It needs {needs:listed}, which has changed since its copy ran."
)
WAIT_UNTRIED: Final = _lacking(
    Lack.COPY, "wait-untried", "It may have to wait longer for other guests than its copy did."
)
SETBACK_SINCE_BOOT: Final = _lacking(
    Lack.BOOT, "setback-since-boot", "{details} Read its start tasks, and remove the cause before you test it again."
)
SETBACK_SINCE_FAILOVER: Final = _lacking(
    Lack.FAILOVER, "setback-since-failover", "{details} No run has measured a failover since."
)
NO_FAILOVER: Final = _lacking(Lack.NODE_TEST, "no-failover", "No run that counts has measured a failover.")
NEEDS_UNSEEN: Final = _lacking(
    Lack.NODE_TEST, "needs-unseen", "No run saw its {needs:listed} work on {nodes:and}, where HA would start it."
)
TRIAL_DUE: Final = GapCode("trial-due", _MISSING, "No trial has tried its {needs:listed} on {nodes:and} yet.")
"""Any run with test guests closes this gap, also one that takes no node down."""

# --- of a guest: no run can add the missing part

PROVE_A_NODE: Final = "Prove a node first."

NO_TESTABLE_NODE: Final = GapCode(
    "no-testable-node", _UNPROVABLE, "No node can be tested, so no failover is measured.", PROVE_A_NODE
)
NO_NODE_LEFT: Final = GapCode("no-node-left", _UNPROVABLE, remedy=PROVE_A_NODE)
NO_AGENT: Final = GapCode(
    "no-agent",
    _UNPROVABLE,
    "It runs no QEMU guest agent, and {details}.",
    ADD_AGENT,
)
RESTORE_NOT_ALLOWED: Final = GapCode(
    "restore-not-allowed", _UNPROVABLE, "The inventory allows no restore.", "Add the block `backup.restore`."
)
ONLY_BY_A_RESTORE: Final = "Only a restore can time its boot without stopping it."
"""It stands before the obstacle to that restore."""
COPY_ON_OTHER_STORAGE: Final = GapCode(
    "copy-on-other-storage",
    _UNPROVABLE,
    "It boots from {storage}, but the inventory sends its copy to {onto}, which may be faster.",
    "If {storage} takes new disks, remove `backup.restore.storage`, so that each copy goes to its guest's storage.",
)
SEVERAL_STORAGES: Final = GapCode(
    "disks-on-several-storages",
    _UNPROVABLE,
    "Its disks are on {storages:and}, but a copy has them all on one storage, which may be faster.",
    "Move its disks to one storage.",
)
TIER_WITHOUT_BACKUP: Final = GapCode(
    "tier-without-backup", _UNPROVABLE, "Guests of tier {tier} need no backup.", "Add that tier to `backup.tiers`."
)
GUEST_PROTECTED: Final = GapCode("guest-protected", _UNPROVABLE, "The consent protects it.", _UNPROTECT)
RESTORE_WAIVED: Final = GapCode(
    "restore-waived", _UNPROVABLE, "The inventory waives its restore.", "Remove that entry from `waivers`."
)
NO_BACKUP: Final = GapCode("no-backup", _UNPROVABLE)
RESTORE_RULED_OUT: Final = GapCode("restore-ruled-out", _UNPROVABLE)
BOOT_UNSEEN: Final = GapCode(
    "boot-unseen",
    _UNPROVABLE,
    "We tested its node, but didn't see this guest boot.",
    "Give it a probe that reaches it, under `guests` in the inventory.",
)
START_UNSEEN: Final = GapCode(
    "start-unseen",
    _UNPROVABLE,
    "We never saw it start with its hook script or devices, and its copy booted without them.",
    "Migrate or restart it once, so that its start is in the task history.",
)
NOT_SHUT_DOWN: Final = GapCode("not-shut-down", _UNPROVABLE)
HOME_RULED_OUT: Final = GapCode(
    "home-ruled-out",
    _UNPROVABLE,
    "Only a test of {node} restarts this {kind}, and times its boot.",
    "Move it to a node that can be tested.",
)

# --- of a guest that a standby must take over

NO_DRILL: Final = GapCode("no-drill", _MISSING, "No complete drill of all tiers has taken it over.")
DRILL_STALE: Final = GapCode("drill-stale", _MISSING, "Its last drill no longer counts. {details}")
NOT_MEASURED: Final = GapCode("not-measured", _MISSING, "The drill didn't measure it.")
