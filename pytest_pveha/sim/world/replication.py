"""Replication jobs: they copy a guest's zfs disks to another node by a schedule, and a failover starts from the copy.

Each minute a node's scheduler looks for jobs of the guests whose configuration is on the node, and runs them one after
another. What a node knows of a job is in its own state file, so after a failover the new node knows of no sync. When a
guest was taken over, its job turns round: the target is the node where the guest was.

Sources: pve-guest-common 6.0 (ReplicationState.pm: job_status, get_next_job, record_job_end; ReplicationConfig.pm,
switch_replication_job_target; Replication.pm), pve-manager 9.2 (API2/Replication.pm).
"""

from dataclasses import dataclass, field, replace
from functools import partial

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim import calendar_event
from pytest_pveha.sim.world.model import Facts, Guest, Node
lazy from pytest_pveha.sim.world.cluster import Cluster

_MINUTE = 60.0
_REFUSED = 3.0
"""Seconds until ssh to a dead node gives up (no route to host)."""
_OLD = 6 * 3600
_FAILURES = 7
_FAR = 86400
NO_ZVOL = "timeout: no zvol device link"
ZVOL_WAIT = 300
"""Seconds for which a VM's start waits for a missing zvol (pve-storage 9.1.7, ZFSPoolPlugin.pm)."""


@dataclass(slots=True)
class JobState:
    """What a node knows of one job, in epoch seconds by its own clock."""

    last_sync: int = 0
    last_try: int = 0
    fail_count: int = 0
    duration: float | None = None
    error: str = ""
    pid: int = 0


@dataclass(slots=True)
class Job:
    """A job's configuration, and what each node knows of it."""

    guest: Guest
    number: int
    target: str
    source: str
    schedule: str
    seconds: float
    disable: bool = False
    remove: str = ""
    states: dict[tuple[str, str], JobState] = field(default_factory=dict)
    """(node, target) → its state there."""
    log: list[str] = field(default_factory=list)

    @property
    def id(self) -> str:
        """As PVE calls it, such as ``101-0``."""
        return f"{self.guest.vmid}-{self.number}"

    def state(self, node: str) -> JobState:
        """Return what the node knows of the job with its present target."""
        return self.states.setdefault((node, self.target), JobState())


@dataclass(frozen=True, slots=True)
class Replica:
    """The copy of a guest's disk on another node."""

    at: int
    """When its data was current (ns)."""
    epoch: int
    """The time in its snapshot's name: the start of the run, by the source's clock."""


class Replication:
    """The jobs and copies of one world."""

    def __init__(self, world: Cluster) -> None:
        self._world = world
        self.jobs: dict[str, Job] = {}
        self.copies: dict[tuple[int, str], Replica] = {}
        """(vmid, node) → its copy there."""
        self.bases: dict[tuple[int, str], Replica] = {}
        """(vmid, node) → the copy from which the guest started there, as long as its snapshot is kept."""
        self._scheduled: set[tuple[str, int]] = set()
        """The nodes whose scheduler has a next round, each with its life."""
        for spec in world.spec.replication:
            guest = next(guest for guest in world.guests.values() if guest.sid == spec.guest)
            number = sum(job.guest is guest for job in self.jobs.values())
            schedule = spec.schedule or (f"*/{spec.minutes}" if spec.minutes < 60 else "*:00")
            job = Job(guest, number, spec.target, guest.spec.node, schedule, spec.seconds, spec.disable)
            self.jobs[job.id] = job

    def begin(self) -> None:
        """Begin as if every job had run by its schedule for days."""
        if not self.jobs:
            return
        for job in self.jobs.values():
            self._begin_job(job)
        for node in self._world.nodes.values():
            self.scheduler(node)

    def _begin_job(self, job: Job) -> None:
        world = self._world
        source = self._world.nodes[job.source]
        job.target = world.points.ask("replication_target", job.target, job)
        if not world.points.ask("replication_runs", True, job):
            return
        now = int(world.utc(source))
        last = calendar_event.parsed(job.schedule).latest(now)
        state = job.state(source.name)
        state.last_sync = state.last_try = last
        state.duration = job.seconds
        if error := world.points.ask("replication_error", "", job):
            state.last_sync = last - _OLD
            state.fail_count = _FAILURES
            state.error = error
        if job.disable:
            state.last_sync = state.last_try = last - _OLD
        self._keep(job, state.last_sync, self._moment(source, state.last_sync))

    def _moment(self, node: Node, epoch: int) -> int:
        return round((epoch - self._world.utc(node)) * SECOND) + self._world.timeline.now

    def _keep(self, job: Job, epoch: int, at: int) -> None:
        """Store the copy of that moment on the job's target."""
        fresh: int | None = 0
        age = self._world.points.ask("replica_age", fresh, job)
        if age is not None:
            self.copies[job.guest.vmid, job.target] = Replica(at - age * SECOND, epoch - age)

    def volume(self, guest: Guest) -> str:
        """Return the volume id of the guest's disk."""
        return f"{self._world.storage_of(guest)}:{'vm' if guest.kind == 'vm' else 'subvol'}-{guest.vmid}-disk-0"

    def boot(self, node: Node) -> None:
        """Start the node's scheduler. A job that ran when the node died has no process any more."""
        for job in self.jobs.values():
            for (name, _), state in job.states.items():
                if name == node.name:
                    state.pid = 0
        self.scheduler(node)

    def scheduler(self, node: Node) -> None:
        """Let the node's pvescheduler look for due jobs at each full minute."""
        if self.jobs and (node.name, node.life) not in self._scheduled:
            self._scheduled.add((node.name, node.life))
            seconds = _MINUTE - self._world.utc(node) % _MINUTE
            self._world.on(node, seconds + 0.05, partial(self._minute, node), f"{node.name}: pvescheduler")

    def add(self, job: Job) -> None:
        """Add a job, which is due at once."""
        self.jobs[job.id] = job
        for node in self._world.nodes.values():
            if node.running:
                self.scheduler(node)

    def busy(self, node: Node) -> bool:
        """Return whether a job runs on the node, which holds the lock for all."""
        return any(state.pid for job in self.jobs.values() for at, state in job.states.items() if at[0] == node.name)

    def run_alone(self, job: Job, node: Node) -> None:
        """Run the job now, and no other after it."""
        self._run(job, node, int(self._world.utc(node)), frozenset(self.jobs))

    def _minute(self, node: Node) -> None:
        self._scheduled.discard((node.name, node.life))
        self.scheduler(node)
        if not self.busy(node):
            self._next(node, frozenset())

    def _next(self, node: Node, done: frozenset[str]) -> None:
        """Run the job that has been due longest, of those that haven't run in this round."""
        if not (node.units["pvescheduler"].active and self._world.quorate(node) and not node.syncing):
            return
        now = int(self._world.utc(node))
        due = [
            (moment, job.guest.vmid, job.id)
            for job in self.on(node)
            if not job.disable and job.id not in done and 0 < (moment := self.next_sync(job, node)) <= now
        ]
        if due:
            self._run(self.jobs[min(due)[2]], node, now, done)

    def on(self, node: Node) -> list[Job]:
        """Return the jobs of the guests whose configuration is on the node, after turning them round where needed."""
        jobs = []
        for job in self.jobs.values():
            if job.guest.config_node != node.name:
                continue
            if job.source != node.name and self._world.quorate(node):
                if job.target == node.name and self._world.points.ask("replication_turns_round", True, job):
                    job.target = job.source
                job.source = node.name
            if job.target != node.name:  # a job never replicates to its own node
                jobs.append(job)
        return jobs

    def next_sync(self, job: Job, node: Node) -> int:
        """Return when the job is due, in epoch seconds; 0 if the API shows no time."""
        state = job.state(node.name)
        if not self._world.points.ask("replication_runs", True, job):
            return int(self._world.utc(node)) + _FAR
        if not state.fail_count:
            return calendar_event.parsed(job.schedule).after(state.last_try)
        there = self._world.nodes[job.target]
        if there.nodeid not in self._world.view_members(node):
            return 0
        return state.last_try + 60 * (5 * state.fail_count if state.fail_count <= 3 else 30)

    def schedule_now(self, job: Job, node: Node) -> None:
        """Make the job due at the next full minute."""
        job.state(node.name).last_try = 0

    def _run(self, job: Job, node: Node, now: int, done: frozenset[str]) -> None:
        state = job.state(node.name)
        there = self._world.nodes[job.target]
        state.last_try, state.pid = now, self._world.new_pid(node)
        job.log = [f"{job.id}: start replication job", f"{job.id}: volumes => {self.volume(job.guest)}"]
        began = self._world.timeline.now
        error = self._why_it_fails(job, there)
        seconds = _REFUSED if error else job.guest.freeze(began) + job.seconds

        def end() -> None:
            state.pid = 0  # a migration may have given the job another state since
            self._ended(job, node, now, began, error)
            self._next(node, done | {job.id})

        self._world.on(node, seconds, end, f"replication {job.id}")

    def _why_it_fails(self, job: Job, there: Node) -> str:
        if error := self._world.points.ask("replication_error", "", job):
            return error
        if not there.running:
            address = self._world.network.address(there)
            return f"command '/usr/bin/ssh -e none -o 'BatchMode=yes' root@{address} -- true' failed: exit code 255"
        return ""

    def _ended(self, job: Job, node: Node, now: int, began: int, error: str) -> None:
        state = job.state(node.name)
        there = self._world.nodes[job.target]
        state.duration = round((self._world.timeline.now - began) / SECOND, 6)
        if not error and not there.running:
            error = "command 'zfs recv' failed: exit code 255"
        if error:
            state.fail_count += 1
            state.error = error
            job.log.append(f"{job.id}: end replication job with error: {error}")
            self._world.log(node, "pvescheduler", f"{job.id}: got unexpected replication job error - {error}")
            return
        state.last_sync = now
        state.fail_count = 0
        state.error = ""
        if self._base(job, node) is not None:
            self.bases.pop((job.guest.vmid, node.name))
        self._keep(job, now, began)
        job.log.append(f"{job.id}: end replication job")
        self._world.truth("replicated", {"job": job.id, "source": node.name, "target": job.target})

    def snapshot(self, job: Job, node: Node) -> int:
        """Return the time in the name of the job's snapshot on the node (epoch seconds); 0 if it has none."""
        kept = self.copies.get((job.guest.vmid, node.name)) or self._base(job, node)
        if kept is not None:
            return kept.epoch
        return job.state(node.name).last_sync if job.source == node.name else 0

    def _base(self, job: Job, node: Node) -> Replica | None:
        """Return the last snapshot that node and target have in common; jobs that didn't turn round have none."""
        base = self.bases.get((job.guest.vmid, node.name))
        turned = job.target != node.name  # a job that didn't turn made the node's own snapshots
        return base if not turned or base is self.copies.get((job.guest.vmid, job.target)) else None

    # failover and migration

    def why_not(self, guest: Guest, node: Node) -> str | None:
        """Return why the guest can't start on the node from a copy, in PVE's words; None if it can."""
        there = (guest.vmid, node.name) in self.copies
        if there and not self.leaves_out_a_disk(guest):
            return None
        disk = self.volume(guest).partition(":")[2]
        missing = disk.replace("disk-0", "disk-1") if there else disk
        if guest.kind == "vm":
            return f"{NO_ZVOL} for '{missing}' found after {ZVOL_WAIT} sec."
        return f"cannot open 'rpool/data/{missing}': dataset does not exist"

    def leaves_out_a_disk(self, guest: Guest) -> bool:
        """Return whether the guest has a disk that its jobs don't copy."""
        return self._world.points.ask("disk_left_out", False, guest)

    def fail_over(self, guest: Guest, node: Node) -> int:
        """Start the guest from the node's copy; return when its data was current (ns).

        The old node's disk becomes a copy of that same moment: later writes there are dropped.
        """
        copy = self.bases[guest.vmid, node.name] = self.copies.pop((guest.vmid, node.name))
        self.copies[guest.vmid, guest.disk_node] = copy
        return copy.at

    def moved(self, guest: Guest, source: str, target: str) -> None:
        """Turn the guest's jobs round after a migration, with the state that the source knew.

        The disk that it leaves behind is a copy. Source: pve-guest-common, extract_vmid_tranfer_state.
        """
        now = int(self._world.utc(self._world.nodes[source]))
        self.copies.pop((guest.vmid, target), None)
        self.bases.pop((guest.vmid, source), None)  # deleted with the disk, or part of the remaining copy
        for job in self.jobs.values():
            if job.guest is guest and job.target == target:
                known = job.state(source)
                job.target = source
                job.source = target
                job.states[target, source] = JobState(now, now, 0, known.duration)
                self.copies[guest.vmid, source] = Replica(self._world.timeline.now, now)
            elif job.guest is guest:
                job.states[target, job.target] = replace(job.state(source), pid=0)
                job.source = target

    # API answers

    def told(self, job: Job, node: Node) -> Facts:
        """Return the answer to GET /nodes/{node}/replication/{id}/status."""
        state = job.state(node.name)
        entry: Facts = {
            **self.configured(job),
            "vmtype": "qemu" if job.guest.kind == "vm" else "lxc",
            "last_sync": state.last_sync,
            "last_try": state.last_try,
            "next_sync": self.next_sync(job, node),
            "fail_count": state.fail_count,
        }
        if state.duration is not None:
            entry["duration"] = state.duration
        if state.error:
            entry["error"] = state.error
        return entry | ({"pid": state.pid} if state.pid else {})

    def configured(self, job: Job) -> Facts:
        """Return the job's entry in GET /cluster/replication."""
        entry: Facts = {
            "id": job.id,
            "guest": job.guest.vmid,
            "jobnum": job.number,
            "type": "local",
            "source": job.source,
            "target": job.target,
            "schedule": job.schedule,
        }
        if job.disable:
            entry["disable"] = 1
        return entry | ({"remove_job": job.remove} if job.remove else {})
