"""Why a fault refuses itself: one code for each thing that the administrator can do about it.

The interlock's objections have their own codes, in ``faults/safety/objections``.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.base.errors import PreflightRefused, printable
from pytest_pveha.terms.finding import Code, Finding, carrying, define, literal
from pytest_pveha.terms.packages import Program, install_command


def refusal(code: Code, message: str, *, details: str = "") -> PreflightRefused:
    """Return the error that refuses a fault. Its finding has the message as its headline, and the code's remedy.

    Args:
        details: another message that explains this one, such as an error's.
    """
    finding = replace(code("", printable(details), message=message), headline=printable(message))
    return carrying(PreflightRefused(finding.text), finding)


def _reason(name: str, meaning: str, remedy: str) -> Code:
    return define(name, meaning, remedy, "unsafe")


# --- the site's state

SITE_UNREADABLE: Final = _reason(
    "site-unreadable",
    "a node or the API didn't answer a question that comes before the fault",
    "Run “pveha check” to see which node or privilege is out of reach. If it finds nothing, run the failed command on "
    "the node as the inventory's SSH user",
)
ALREADY_DOWN: Final = _reason(
    "already-down",
    "something that the test needs in working order is already down",
    "Bring it back into service, and repeat the test",
)
SITE_CHANGING: Final = _reason(
    "site-changing",
    "somebody else is working on the part that the test would break",
    "Find out who is at work there, and repeat the test when they have finished",
)
STORAGE_FILLED: Final = _reason(
    "restore-filled-storage",
    "a restore was stopped before it could fill its storage",
    "Make room on the storage, and correct the guest's `data_size` in `backup.restore.guests`",
)
NETWORK_OPEN: Final = _reason(
    "closed-network-open",
    "the network of the restored copies isn't closed",
    "Find out who or what has changed that bridge on the node, and repeat the drill",
)
LEFT_OVER: Final = _reason(
    "left-over",
    "an earlier fault has left something behind",
    "Run “pveha heal”, and remove by hand what is still there",
)
NO_SPARE_PATH: Final = _reason(
    "no-spare-path",
    "no other link, bond member or storage path would take over",
    "Repair or add a second one, and set up the bond or multipath so that it takes over; or waive the test",
)
WATCHDOG_UNARMED: Final = _reason(
    "watchdog-unarmed",
    "the node's watchdog isn't armed, so nothing would fence the node",
    "Start an HA guest on the node, and check `systemctl status watchdog-mux pve-ha-lrm` there",
)
NETWORK_SHARED: Final = _reason(
    "network-shared",
    "the network that would be cut also carries traffic that the test must not cut",
    "Give that traffic a network of its own, or waive the test",
)
ADDRESS_UNKNOWN: Final = _reason(
    "corosync-address-unknown",
    "corosync.conf has a name that doesn't resolve to one IP address",
    "Write IP addresses into /etc/pve/corosync.conf, and raise config_version",
)
NETWORK_NOT_FILLED: Final = _reason(
    "network-not-filled",
    "the nodes can't send each other enough traffic to fill the network",
    "Check SSH between the nodes on that network, and measure its throughput with `iperf3`. To leave this test out, "
    "remove `saturation` from consent.faults",
)

# --- the prerequisites of faults

PROGRAM_MISSING: Final = _reason(
    "program-missing",
    "{program} isn't installed on {nodes}",
    "Install {program} on {nodes}",
)
OUT_OF_REACH: Final = _reason(
    "power-control-out-of-reach",
    "{nodes} can't use the {device} of {subject}",
    "Let the nodes reach that address with the inventory's login: check their routes, VLANs and firewalls. They switch "
    "a node on again if this machine fails during a test. If you keep them from the BMCs on purpose, add "
    "`without_dead_men: true` to the consent, or remove the nodes' `bmc` so that tests isolate a node instead",
)
READ_ONLY: Final = _reason(
    "power-control-read-only",
    "the user {user} may not switch power at the BMC of {subject}, where it has the role {role}",
    "Give that user the role Operator",
)


def installing(programs: Iterable[Program], nodes: Iterable[str]) -> Code:
    """Return PROGRAM_MISSING with the remedy for these programs and nodes."""
    wanted = sorted(set(programs))
    where = ", ".join(nodes)
    if all(program.package for program in wanted):
        remedy = f"Run `{install_command(program.package for program in wanted)}` on {where}"
    else:
        remedy = f"Install {', '.join(map(str, wanted))} on {where}"
    return replace(PROGRAM_MISSING, remedy=literal(remedy))


def program_missing(program: Program, nodes: Sequence[str]) -> Finding:
    return installing([program], nodes)(program=str(program), package=program.package, nodes=list(nodes))


def lacks_prerequisite(findings: Iterable[Finding]) -> bool:
    """Return whether one of the findings is about a fault's prerequisites."""
    return any(finding.code in (PROGRAM_MISSING.name, OUT_OF_REACH.name) for finding in findings)


# --- the inventory and the test

INVENTORY_INCOMPLETE: Final = _reason(
    "inventory-incomplete",
    "the inventory lacks something that the fault needs",
    "Add that key to the inventory, or waive the test",
)
INVENTORY_DIFFERS: Final = _reason(
    "inventory-differs",
    "the inventory describes a network differently than the cluster has it",
    "Compare `networks` and `switches` in the inventory with `ip address` on the nodes, and correct the inventory",
)
POWER_CONTROL_UNUSABLE: Final = _reason(
    "power-control-unusable",
    "a BMC or PDU doesn't respond, or can't do what the fault needs",
    "Check its cable, its address and login in the inventory, and that this machine and the nodes reach it",
)
POWER_CONTROL_UNCONFIRMED: Final = _reason(
    "power-control-unconfirmed",
    "a BMC or outlet may belong to another machine than the node",
    "Compare the BMC's address in the inventory with `ipmitool lan print` on the node, and the outlets with its power "
    "cables",
)
WRONG_TARGET: Final = _reason(
    "wrong-target",
    "the test's target doesn't have the part that the fault breaks",
    "Give the test another target, or waive it",
)
TEST_INCOMPLETE: Final = _reason(
    "test-incomplete",
    "a test of yours doesn't declare, install or order its faults as they need it",
    "Correct the test; docs/how-to/extend.md has examples",
)

# --- restores

NO_BACKUP: Final = _reason(
    "restore-no-backup", "the guest has no backup to restore", "Add the guest to a backup job, and let that run"
)
NO_FREE_ID: Final = _reason(
    "restore-no-id",
    "no VMID is free for the restored copy",
    "Widen backup.restore.ids in the inventory, or remove the guests that use these VMIDs",
)
RESTORE_DENIED: Final = _reason(
    "restore-denied",
    "our API token may not restore this backup",
    "Give the token the privileges that “pveha check” lists. If only root@pam may restore it, do that by hand and "
    "waive the test",
)
COPY_NOT_ISOLATED: Final = _reason(
    "restore-not-isolated",
    "the restored copy would share a disk, a device or the network with the original",
    "Remove that setting from the guest and back it up again, or restore it by hand and waive the test",
)
COPY_SILENT: Final = _reason(
    "restore-no-response",
    "{subject} has no guest agent, and we got no response from its copy in a closed network",
    "If it has a static address, give it a probe with that address under `guests`. Or install the QEMU guest agent "
    "and back it up. If neither helps, restore it by hand, and look at its console",
)
COPY_ENDED: Final = _reason(
    "restore-lacks-settings",
    "the restored copy of {subject} didn't get {settings} and doesn't run, which says nothing about the backup",
    "Only root may restore a container's `lxc.` lines. Restore it by hand with `pct restore`, with its links down",
)
RESTORE_SHOOK_RING: Final = _reason(
    "restore-shook-corosync",
    "we ended all restores, because corosync was disturbed during one, which can get a node fenced",
    "Keep backups and storage off corosync's network, or give restores a `bwlimit` in datacenter.cfg",
)

# --- test guests

NO_IDS: Final = _reason(
    "test-guests-no-ids",
    "too few VMIDs are free for the test guests",
    "Widen test_guests.ids in the inventory",
)
NO_MEMORY: Final = _reason(
    "test-guests-no-memory",
    "a node has too little free memory for its test guests",
    "Stop or migrate a guest of that node, or give test_guests.template less memory",
)
NO_SPACE: Final = _reason(
    "test-guests-no-space",
    "a storage has too little free space for the test guests",
    "Free some space there, or give test_guests.template smaller disks",
)
NO_STORAGE: Final = _reason(
    "test-guests-no-storage",
    "no storage can hold the disk of an HA guest",
    "If you have a shared storage for guests' disks, find out with `pvesm status` why it isn't active. Otherwise add "
    "one, or the inventory's block `replication` if two or more nodes have ZFS",
)
NOT_AMD64: Final = _reason(
    "test-guests-not-amd64",
    "the test guests' own disk needs nodes with the architecture amd64",
    "Name a template of yours in test_guests.template; the trials can't run on these nodes",
)
NO_TOOL: Final = _reason(
    "test-guests-no-tool",
    "a node lacks something that the test guests' disk is made from",
    "Install it there, or name a template of yours in test_guests.template",
)
BAD_TEMPLATE: Final = _reason(
    "test-guests-template",
    "the template can't be used for test guests",
    "Correct the template, or remove test_guests.template from the inventory",
)
NOT_CREATED: Final = _reason(
    "test-guests-not-created",
    "the test guests could not be created and started",
    "Read the failed task's log on that node, remove its cause, and run again",
)
NOT_BACKED_UP: Final = _reason(
    "test-guest-not-backed-up",
    "the backup of a test guest failed",
    "Read the log of the backup's task on that node, and check the backup storage",
)

# --- the run

NO_UNDO: Final = _reason(
    "undo-not-assured",
    "the nodes couldn't undo the fault by themselves if this run were killed",
    "Check on each node that SSH works, that /var has room, and that `systemd-run --on-active=1 true` runs its timer",
)
NO_SUPERVISOR: Final = _reason(
    "supervisor-ended",
    "the process that heals the cluster after a killed run isn't running",
    "Read its log, check this machine's memory, and run again",
)
CUTS_US_OFF: Final = _reason(
    "way-in-cut",
    "this machine reaches a node through what the fault would cut",
    "Run the tests from a machine that reaches every node directly, over another network",
)
NO_OPERATOR: Final = _reason(
    "operator-declined",
    "the operator refused a step, or didn't answer",
    "Agree on a time with the operator, and repeat the test",
)
TOO_LATE: Final = _reason(
    "window-too-short",
    "the test wouldn't be healed before the consent's window ends",
    "Run it in the next window, or have a longer one granted",
)
TOKEN_EXPIRES: Final = _reason(
    "token-expires",
    "the API token may expire before the cluster is healed",
    "Extend the token or its user with `pveum`, or let the consent end earlier",
)
CONTINUE: Final = "Continue with the tests that are left"
"""What to do after a run has ended early. Only the run's next step knows the command for that."""
RUN_ENDED: Final = _reason("run-ended", "the run stopped injecting faults before this test", CONTINUE)

# --- production

NOT_EMPTIED: Final = _reason(
    "node-not-emptied",
    "the production guests couldn't leave the node under test",
    "Correct the cause; if a migration failed, its task shows why. Or test another node with --pveha-node",
)
NOT_SHUT_DOWN: Final = _reason(
    "guest-did-not-shut-down",
    "{subject} couldn't be emptied, because {guests} didn't shut down",
    "{way_round}. Or make ACPI or the guest agent work, and then try the node again with "
    "`--preset quick --node {subject}`",
)
DOWNTIME_SPENT: Final = _reason(
    "downtime-used-up",
    "a guest would be shut down for longer than the plan says",
    "Run the remaining tests with --continue, at a time without backups",
)
PRODUCTION_THERE: Final = _reason(
    "production-in-reach",
    "the fault would reach production guests that this run must spare",
    "Start and migrate no guests to the node under test during a run, and repeat the test",
)
