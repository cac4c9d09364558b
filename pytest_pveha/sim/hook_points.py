"""Where the simulated site lets others in: events that they hear of, and answers that they may replace.

The parts of the world say what happens to them, and ask what their answers are to be; none of them knows who listens.
"""

import traceback
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from pytest_pveha.terms.signatures import signature

_PACKAGE = str(Path(__file__).parents[1])


class DefectError(ValueError):
    """A planted defect cannot be used; the message says where and why."""


def place_of(error: Exception) -> str:
    """``FILE:LINE: what went wrong``: the last line that is not this package's own, if there is one."""
    frames = traceback.extract_tb(error.__traceback__)
    own = [frame for frame in frames if not frame.filename.startswith(_PACKAGE)]
    frame = (own or frames)[-1]
    what = str(error) if isinstance(error, DefectError) else f"{type(error).__name__}: {error}"
    return f"{frame.filename}:{frame.lineno}: {what}"


def _raise(error: DefectError) -> None:
    raise error


@dataclass(frozen=True, slots=True)
class Point:
    """One event or one answer: what it means, and what a function that is called there is given."""

    meaning: str
    given: tuple[str, ...] = ()


def _point(meaning: str, *given: str) -> Point:
    return Point(meaning, given)


EVENTS: dict[str, Point] = {
    # the site
    "started": _point("everything runs, as it has for days"),
    # nodes and their power
    "power_on": _point("the node's machine was switched on", "node"),
    "power_lost": _point("the node's machine was switched off", "node"),
    "node_lost": _point("the node died, for whatever reason; the others have not noticed yet", "node"),
    "node_panicked": _point("the node's kernel has stopped", "node"),
    "node_shuts_down": _point("the node begins to shut down or to reboot in good order", "node"),
    "node_booted": _point("the node's system runs, its daemons do not yet", "node"),
    "node_joined": _point("the node is online to the others", "node"),
    "unit_started": _point("a unit was started on a running node", "node", "unit"),
    "unit_stops": _point("a unit was told to end", "node", "unit"),
    "unit_killed": _point("the main process of a unit was killed", "node", "unit"),
    # membership
    "members_missed": _point("some node no longer hears another of its ring"),
    "members_lost": _point("a ring has lost nodes; these are left in it", "nodes"),
    "quorum_lost": _point("the node has lost quorum", "node"),
    "master_lost_quorum": _point("the node's CRM, of this process, was the master and has lost quorum", "node", "pid"),
    "filters_gone": _point("the last packet filter of all nodes was taken away: a cut is healed", "node"),
    # HA and guests
    "node_fenced": _point("HA knows that the node is dead; the master's node", "node", "master"),
    "guest_recovered": _point("HA gives a lost node's guest to another node", "guest", "node"),
    "guests_started_at_boot": _point("the node has started its guests without HA", "node"),
    "guest_started": _point(
        "the guest's process runs; its application answers in so many seconds", "guest", "node", "seconds"
    ),
    "guest_migrated": _point("the VM has migrated live from the one node to the other", "guest", "node", "target"),
    "guest_answers": _point("the guest's application answers from now on", "guest"),
    # storages, Ceph and backups
    "san_path_failed": _point("multipath has given up a silent path", "node", "path"),
    "storage_lost": _point("requests of a node to a storage's server hang from now on", "storage", "node"),
    "storage_back": _point("a node hears a storage's server again", "storage", "node"),
    "ceph_starts": _point("Ceph is there, and has not told its state yet", "ceph"),
    "osd_started": _point("the daemon of an OSD was started on a running node", "node", "osd"),
    "guest_backed_up": _point("vzdump has saved the guest", "guest"),
    "restore_goes_on": _point("a part of a restore is done, from 0 to 1", "guest", "part"),
}
"""Told with what stands behind the meaning."""

ANSWERS: dict[str, Point] = {
    # nodes
    "node_version": _point("the version of Proxmox VE on the node", "node"),
    "package_versions": _point("the version of each installed package, by its name", "node"),
    "storage_plugins": _point("the names of the packages that bring a storage plugin", "node"),
    "pending_packages": _point("the names of the packages that a full upgrade would install", "node"),
    "unfinished_packages": _point("the names of the packages that dpkg has failed to configure", "node"),
    "node_memory": _point("bytes of memory that the node's kernel has found", "node"),
    "node_cpus": _point("how many processors the node's kernel has found", "node"),
    "processor_flags": _point("what the node's processors can do", "node"),
    "machine_versions": _point("the versions of QEMU's machine types that the node knows, newest first", "node"),
    "mapped_devices": _point(
        "the mappings of that kind (pci, usb, dir) by name: for each node the device's path, and whether it is there",
        "kind",
    ),
    "missing_tools": _point("the commands that are not installed on the node", "node"),
    "running_kernel": _point("the version of the kernel that the node runs", "node"),
    "kernels": _point("the versions of the kernels that are installed on the node", "node"),
    "ordering_cycle": _point("the node's units that form an ordering cycle", "node"),
    "pools": _point("the node's ZFS pools, and whether each is in its /etc/zfs/zpool.cache", "node"),
    "hardware_clock": _point("seconds by which the node's hardware clock is ahead of its system's", "node"),
    "file": _point(
        "the text of a file on the node that nobody has written, such as /etc/fstab; None: there is none",
        "node",
        "path",
    ),
    "disk_writable": _point("whether the node can write there on its own disk", "node", "path"),
    "free_blocks": _point("blocks of 4096 bytes that are free on the node's root disk", "node"),
    "journal_on_disk": _point("whether the node keeps its journal on disk, and not in memory only", "node"),
    "journal_stores": _point("whether journald stores a new line of the node's journal", "node"),
    "timer_fires": _point("whether a systemd timer ever elapses", "node", "timer"),
    "shutdown_delay": _point("seconds that the node hangs before it leaves the cluster", "node"),
    "restarts_after_panic": _point("whether the node restarts after a kernel panic, if it is set to", "node"),
    "watchdog_delay": _point(
        "seconds by which the node's watchdog is late when it should reset it; None: it never does", "node"
    ),
    # BMCs and power
    "bmc": _point("how the node's BMC behaves", "node"),
    "bmc_answers": _point("whether the node's BMC answers another node, or us (None)", "node", "peer"),
    "bmc_obeys": _point(
        "whether the node's machine does what its BMC was told: on, off, cycle, reset, soft", "node", "command"
    ),
    "bmc_refuses_nodes": _point("whether the node's BMC refuses to power off when other nodes ask", "node"),
    "machine_behind_bmc": _point("the node whose BMC is reached instead, by another node or by us (None)", "peer"),
    "machine_at_outlet": _point("the node that hangs on this node's outlet of the PDU"),
    "starts_with_mains": _point("whether the node starts when the mains return", "node"),
    # networks
    "way": _point("what packets meet from one room to another: delay_ms, jitter_ms, loss_percent", "source", "target"),
    "switches_of": _point("the names of the switches that carry a network", "network"),
    "uplink": _point("whether the card behind the node's bridge has a link", "node"),
    "bridges": _point("the bridges that the node has", "node"),
    "bridge_mtu": _point("the MTU of the node's first bridge", "node"),
    "own_vlans": _point("the VLANs that the guest tags itself on its first NIC", "guest"),
    "routed": _point("whether that network of guests passes no frames between nodes; 0: no VLAN", "bridge", "vlan"),
    "lldp_switches": _point("the switch that lldpd sees behind each NIC of the node; empty: it has no lldpd", "node"),
    "bond_mode": _point("the mode of a bond, such as balance-rr", "bond"),
    "card_name": _point("the name that the node's next boot gives a network card", "node", "card"),
    "bond_member_carries": _point("whether anything passes over a bond's card that has a link", "bond", "member"),
    "bond_member_passes": _point(
        "whether frames of that VLAN (0 if untagged) and size pass a bond's card", "node", "member", "vlan", "size"
    ),
    "lacp_slow": _point("whether a bond's partner speaks every 30 s only", "bond"),
    "address_in_hosts": _point("the address at which the node finds a node's name", "node", "other"),
    "host_key_known": _point("whether the node knows the other one's SSH host key", "node", "other"),
    "large_packets_arrive": _point("whether packets of full size get from the node to the other one", "node", "other"),
    "kernel_module": _point("whether the node has that kernel module", "node", "module"),
    "ingress_qdisc": _point("ingress if the node's interface has such a qdisc; empty: none", "node", "interface"),
    "filters_reached": _point("whether packets get as far as the tc filters that a run adds on the node", "node"),
    "throughput": _point("Mbit/s that the node can send or receive over that NIC", "node", "nic"),
    "queue_ms": _point("milliseconds that corosync's packets wait on their way into a full NIC of the node", "node"),
    "api_call_loses": _point(
        "what gets lost of a call of the API: its `request`, its `answer`, or nothing (empty)", "method", "path"
    ),
    "ssh_call_loses": _point(
        "what gets lost of a command over SSH: its `request`, its `answer`, or nothing (empty)", "node", "line"
    ),
    # membership
    "token_wait_ms": _point("milliseconds since the node's corosync last had the token", "node"),
    "expects_one_vote": _point("whether the node's corosync shows the result of `pvecm expected 1`", "node"),
    "quorate": _point("whether the node has quorum", "node"),
    "corosync_link_up": _point("whether two nodes hear each other on a corosync link", "node", "other", "link"),
    "floating_addresses": _point("the addresses that keepalived has added to the node for now", "node"),
    "corosync_card": _point("the network card or bond that a corosync link goes over", "node", "link"),
    "corosync_token": _point("seconds that corosync waits for its token, on three nodes"),
    "token_factor": _point("how many times as long as configured the node's corosync waits for its token", "node"),
    "two_node_configured": _point("whether corosync.conf says two_node"),
    "cluster_files_writable": _point("whether the node may write below /etc/pve", "node"),
    "device_reachable": _point("whether the quorum device's machine hears the node", "node"),
    "device_votes": _point("the votes that the quorum device gives the node", "node"),
    "device_delay": _point("seconds until the quorum device decides about a new membership"),
    # the API
    "api_certificate": _point(
        "the certificate of the node's API: `own`, `renewed` by the cluster's CA, or `acme` from another CA", "node"
    ),
    "token_expires": _point("when the API token expires, in seconds since 1970; 0: never"),
    # HA
    "ha_rules": _point("the HA rules as they are configured, by name"),
    "placement_rules": _point(
        "the rules by which HA chooses a node now, and whether for a recovery", "manager", "recovering"
    ),
    "chosen_node": _point(
        "the name of the node that HA chooses for a service; None: none will do", "manager", "recovering"
    ),
    "failback": _point("whether the service goes back to a better node by itself", "sid"),
    "may_be_fenced": _point("whether HA fences a node that it misses", "node"),
    "waits_for_lock": _point("whether HA waits until a dead node's lock has expired", "node"),
    "leaves_maintenance": _point("whether the node's LRM heeds that maintenance is over", "node"),
    "lrm_works": _point("whether the node's LRM starts, stops and moves the services that it has", "node"),
    "shutdown_policy": _point("the policy that the node's LRM follows when it shuts down", "node"),
    "thaws_services": _point("whether HA lets the services of a node go on that is back", "node"),
    "death_overlooked": _point("whether HA goes on calling a guest started whose process was killed", "guest"),
    # guests
    "guest_config": _point("the guest's configuration, as long as nobody has written it", "guest"),
    "pending_changes": _point("the settings that the guest's next start applies", "guest"),
    "guest_snapshots": _point("the settings in each of the guest's snapshots, by its name", "guest"),
    "guest_drives": _point("the drives and devices in the guest's configuration", "guest"),
    "start_error": _point("why the guest cannot start on the node; empty: it can", "guest", "node"),
    "cloud_init_image": _point("the settings that the VM's cloud-init image has in place of the present ones", "guest"),
    "start_seconds": _point("what the guest's start task needs beyond a moment", "guest"),
    "migration_seconds": _point("how long the VM's live migration takes until its pause", "guest"),
    "trim_seconds": _point("how long the VM's agent trims its disks at the end of a live migration", "guest"),
    "migration_error": _point(
        "why the guest cannot move from the one node to the other; empty: it can", "guest", "node", "target"
    ),
    "architecture": _point("what `uname -m` says on the node", "node"),
    "gateway_address": _point("the node's address on a bridge on which it NATs for its guests", "node"),
    "disk_built_without": _point("the drivers, or `uefi`, that a test guest's disk from the node lacks", "node"),
    "answers_pings": _point("whether a node's pings get through to the guest's kernel", "guest"),
    "sends_arp": _point("whether a VM sends an ARP packet when its network comes up", "guest"),
    "copy_address": _point("the IPv4 address that a copy shows in its closed network; empty: none", "guest"),
    "guest_boots": _point("whether anything answers in a guest that was started", "guest"),
    "boot_seconds": _point(
        "seconds from the start of a guest's process until its application answers", "guest", "process"
    ),
    "guest_reachable": _point("whether the guest can be reached through the node's bridge", "guest", "node"),
    "answer_seconds": _point("seconds that the guest's application takes for an answer", "guest"),
    "http_status": _point("what the guest's application answers to an HTTP request", "guest"),
    "page": _point("the page that the guest's application shows", "guest"),
    "takeover_seconds": _point("seconds until another member takes over the service of that name", "service"),
    "certificate": _point(
        "the certificate of the guest's https ports: name, issuer (empty: itself), expires (as site.now)", "guest"
    ),
    "guest_name": _point("the host name in the guest", "guest"),
    "guest_clock": _point("seconds by which the guest's clock is ahead", "guest"),
    "failed_requests": _point("requests to the disks of the guest's process that have failed", "guest", "process"),
    "agent_answers": _point("whether the guest's agent answers once it has booted", "guest", "process"),
    "guest_disk_error": _point("why the guest can't write to its disk; empty: it can", "guest"),
    "write_slowdown": _point("how many times as long as usual a guest's write takes", "guest", "process"),
    "write_stalls": _point("from when to when (ns) the writes of a guest's process hang", "guest", "process"),
    "forgotten_seconds": _point("seconds of acknowledged writes that are lost with the guest's process", "guest"),
    # storages and replication
    "storage_nodes": _point("the names of the nodes that a storage is given to; none: all", "storage"),
    "storage_active": _point("whether a node can use a storage", "storage", "node"),
    "storage_used": _point("bytes that are used of a storage, of this total", "storage", "node", "total"),
    "storage_volumes": _point("what a node lists on a storage, as the API tells it", "storage", "node"),
    "called_shared": _point("whether a storage's configuration says that all nodes have the same there", "storage"),
    "path_timeout": _point("seconds after which requests to a silent iSCSI server fail; None: never", "storage"),
    "san_path_works": _point("whether multipath uses that path to a SAN", "node", "path"),
    "san_path_listed": _point("whether the node has that path's disk, which goes after dev_loss_tmo", "node", "path"),
    "san_path_returns": _point("whether a path works again when its port responds again", "node", "path"),
    "san_card": _point("the NIC or VLAN of the path with that number", "node", "number"),
    "no_path_retry": _point("checks for which multipath queues without a path; None: for ever", "node"),
    "lun_mapped": _point("whether the SAN shows its LUN to the node", "node"),
    "multipathed": _point("whether the node has a multipath device for the LUN", "node"),
    "failover_seconds": _point("how long a storage serves nobody while its other controller takes over", "storage"),
    "metadata_servers": _point("the names of the nodes that run an MDS of CephFS; the first is active"),
    "pool_health": _point("the state of a node's ZFS pool", "node"),
    "disk_left_out": _point("whether the guest has a disk that is not replicated", "guest"),
    "replication_target": _point("the name of the node that a job replicates to at first", "job"),
    "replication_runs": _point("whether a replication job ever runs", "job"),
    "replication_error": _point("why a replication job fails; empty: it does not", "job"),
    "replication_turns_round": _point("whether a job replicates back when its guest runs on its target", "job"),
    "replica_age": _point(
        "seconds by which a new replica is older than its job says; None: nothing is left of it", "job"
    ),
    # Ceph
    "mons": _point("how many mons the nodes have"),
    "mon_order": _point("the mons that are alive, in the order in which they gather others"),
    "ceph_starts_at_boot": _point(
        "whether the node's daemons of that kind, such as ceph-mon, start with it", "node", "kind"
    ),
    "pool_min_size": _point("a pool's min_size", "pool"),
    "failure_domain": _point("what a pool's CRUSH rule keeps apart: osd, host or room", "pool"),
    "heartbeat_grace": _point("osd_heartbeat_grace in seconds"),
    "osd_healthy": _point("whether an OSD that runs hears enough others to say that it is there", "osd"),
    "group_peers": _point("whether a placement group finds itself again", "group"),
    "backfills": _point("whether lost copies are made again"),
    "recovery_speed": _point("bytes per second at which copies are made again"),
    "rebuild_burden": _point("seconds by which writes take longer while copies are made again"),
    "load_write_times": _point("shares of a load's writes, each with the seconds that they take", "rebuilding"),
    "image_watched": _point("whether a client has the scratch image open, so that it can't be removed"),
    # backups
    "backup": _point("a backup that the site begins with, and how many are newer", "newer"),
    "backups_encrypted": _point("whether backups are encrypted"),
    "backup_key_there": _point("whether the cluster has the key of its backups"),
    "backup_server_guest": _point("the number of the guest that is the backup server; 0: it is a machine of its own"),
    "backup_error": _point("why vzdump fails for the guest; empty: it doesn't", "guest"),
    "backup_seconds": _point("seconds that vzdump takes for the guest", "guest"),
    "restore_speed": _point("bytes per second of a restore"),
    "restore_error": _point("why the restore of the guest fails; empty: it doesn't", "guest"),
    "restore_unlocks": _point("whether a guest that was restored is unlocked", "guest"),
    "failed_units": _point("the systemd units that have failed in the guest", "guest"),
    "listening_ports": _point("the TCP ports that programs in the guest list as listening", "guest"),
    "floating_in_guest": _point("the addresses that keepalived or a person has added to the guest for now", "guest"),
    "mounted_in_guest": _point("the paths at which the guest has mounted further disks for now", "guest"),
    "named_at_boot": _point("the addresses and paths in the files that the guest's boot reads", "guest"),
    "application_error": _point("why a client in the guest, such as pg_isready, fails; empty: it succeeds", "guest"),
    # monitoring
    "alert_conditions": _point("what the monitoring's rules find now: pairs of a rule's name and a node's or guest's"),
    "alert_delay": _point("seconds for which a rule's condition must hold before its alert begins", "rule"),
    "alert_silenced": _point("whether the alerts of a rule are silenced", "rule"),
    "alertmanager_answers": _point("whether Alertmanager lists its alerts"),
    # people at the rack
    "operator_obeys": _point(
        "whether the person at the rack does what they are asked (pull, plug, take off, put back, type) and answers",
        "task",
    ),
    "operator_types": _point("whether they type a line that they are asked to type", "line"),
    "unplugged_node": _point("the node whose cords they pull; None: they leave one in"),
    "unplugged_switch": _point("the name of the switch that they take off the network"),
}
"""Asked with the site's own answer first, then with what stands behind the meaning."""


class DefectRecorder(Protocol):
    """Records what planted defects do."""

    def look(self) -> None:
        """Record all that has changed."""

    def look_at_settings(self) -> None:
        """Record the settings that have changed."""

    def defect_acts(self, point: str, about: Sequence[object]) -> None:
        """Record that the present defect has changed that answer."""


class Points:
    """Who listens on one simulated site, and to what."""

    def __init__(self) -> None:
        self._listeners: dict[str, list[Callable[..., Any]]] = {}
        self.failed: Callable[[DefectError], None] = _raise
        """Told when a defect's function fails. If it returns, the site goes on without what the function did."""
        self.observer: DefectRecorder | None = None
        self.defect = ""
        """The name of the planted defect whose code runs now."""
        self.used_by: dict[str, set[str]] = {}
        """Each defect's events and answers, and ``timer`` if it has set one."""

    def on(self, event: str, act: Callable[..., object]) -> None:
        """``act`` is called whenever that happens. Raises DefectError for an unknown event or a wrong signature."""
        self._add("event", EVENTS, event, act, ())

    def replace(self, answer: str, function: Callable[..., Any]) -> None:
        """``function`` is given each such answer, and returns the one that counts. Raises DefectError, too."""
        self._add("answer", ANSWERS, answer, function, ("answer",))

    def _add(
        self, kind: str, known: dict[str, Point], name: str, function: Callable[..., Any], first: tuple[str, ...]
    ) -> None:
        if name not in known:
            raise DefectError(f"there is no {kind} {name!r}; known: {', '.join(known)}")
        given = (*first, *known[name].given)
        try:
            signature(function).bind(*given)
        except TypeError:
            raise DefectError(f"{kind} {name!r} calls its function with ({', '.join(given)})") from None
        self._listeners.setdefault(name, []).append(self.guarded(function, name))

    def guarded(self, function: Callable[..., Any], point: str = "timer") -> Callable[..., Any]:
        """The same function, whose errors are told to ``failed``; it then returns what it was given first.

        The observer ascribes what it does to the defect that asks for it now.
        """
        defect = self.defect
        observer = self.observer
        self.used_by.setdefault(defect, set()).add(point)
        is_answer = point in ANSWERS

        def call(*given: Any) -> Any:
            if observer and not is_answer:
                observer.look_at_settings()  # what has changed until now isn't the defect's work
            outer = self.defect
            self.defect = defect
            try:
                result = function(*given)
                if observer and not is_answer:
                    observer.look()
                elif observer and result != given[0]:
                    observer.defect_acts(point, given)
            except Exception as error:
                self.failed(DefectError(place_of(error)))
                return given[0] if given else None
            finally:
                self.defect = outer
            return result

        return call

    def tell(self, event: str, *given: object) -> None:
        """That has happened."""
        for act in self._listeners.get(event, ()):
            act(*given)

    def replaces(self, *answers: str) -> bool:
        """Return whether somebody replaces any of these answers."""
        return any(map(self._listeners.get, answers))

    def ask[T](self, name: str, answer: T, *given: object) -> T:
        """The answer, as those who replace it want it."""
        for function in self._listeners.get(name, ()):
            answer = function(answer, *given)
        return answer
