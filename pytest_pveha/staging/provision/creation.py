"""Create and back up test guests, as root on the nodes. ``removal.remove`` undoes any part of it.

Sources: qm(1), pct(1), pvesr(1), vzdump(1), and the REST schemas of 8.4 and 9.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

from pytest_pveha.base.errors import CantTell, NotMet, ProtocolError, SiteError
from pytest_pveha.base.passes import no_pass, one_pass
from pytest_pveha.handles.guests.agent import AgentAway
from pytest_pveha.handles.guests.guest_system import run_program
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.kinds import Note
from pytest_pveha.observe import progress
from pytest_pveha.observe.answer import Answer, never, no, yes
from pytest_pveha.observe.condition import Condition, each_of, wait_until
from pytest_pveha.observe.copies import BOOTS
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.provision import disk_image
from pytest_pveha.staging.provision.batches import ASKING, Batch, Command, flags, patience, run_all
from pytest_pveha.staging.provision.own_guest import CONTENT_FILE, OwnGuest, backup_changes, volumes_in
from pytest_pveha.staging.provision.ownership import free_numbers
from pytest_pveha.staging.provision.templates import Template, read_template
from pytest_pveha.terms.finding import Code
from pytest_pveha.terms.refusals import NOT_BACKED_UP, NOT_CREATED, SITE_CHANGING, refusal

LOCK_WAIT = 4
"""Minutes for which our backup waits for another one on its node; less than ``patience``."""


def create(
    observer: Observer,
    guests: Sequence[OwnGuest],
    run_id: str,
    to_move: Collection[str] = (),
    made: Callable[[list[OwnGuest]], None] = lambda guests: None,
    *,
    by_ha: bool = False,
) -> None:
    """Create the guests, and return when each is replicated, responds, and is started under HA.

    The guests and the run's id must be on disk before. Each guest prefers its node, so that HA fails it back.

    Args:
        to_move: those that tests will move. With HA groups they prefer no node, because HA would undo the move.
        made: gets the guests with their volumes, as soon as those exist.
        by_ha: whether the LRM of each guest's node must start it. That takes up to three more of HA's rounds.

    Raises:
        PreflightRefused: that failed. What was made so far stays for ``remove``.
    """
    if not guests:
        return
    site = observer.site
    batches = [Batch(guest, guest.node, run_id) for guest in guests]
    with _refusing(NOT_CREATED):
        announce(observer, guests)
        _make(observer, batches)
        made([_with_volumes(site, guest) for guest in guests])
        if replicated := [batch for batch in batches if batch.guest.replicas]:
            replicate(observer, replicated)
        by_rule = site.cluster.takes_rules()
        starts = {}
        for batch in batches:
            fails_back = by_rule or batch.guest.sid not in to_move
            starts[batch] = _starting(batch, by_rule=by_rule, fails_back=fails_back, by_ha=by_ha)
        run_all(observer, "the test guests are started", starts)
        ready = each_of(guests, partial(_ready, by_ha=by_ha), "the test guests respond under HA")
        wait_until(ready, BOOTS if guests[0].template else progress.STALLED, observer, every=2.0)


def announce(observer: Observer, guests: Sequence[OwnGuest]) -> None:
    """Note that these guests are about to be made. Raises PreflightRefused if a number is no longer free."""
    _require_free(observer.site, guests)
    observer.requested.update(guest.sid for guest in guests)
    places = ", ".join(f"{guest.sid} on {guest.node} ({guest.storage})" for guest in guests)
    Note(f"the run creates test guests: {places}").write_to(observer.write)


def responds(guest: OwnGuest, node: str) -> Condition:
    """The guest's agent responds on that node; in a container, a program runs."""

    def ask(observer: Observer) -> Answer:
        try:
            observer.site.inside(guest.sid, node).ping()
        except AgentAway as away:
            return no(f"{guest.sid} doesn't respond: {away.reason}")
        return yes(f"{guest.sid} responds")

    return Condition(f"{guest.sid} responds on {node}", ask)


def back_up(observer: Observer, guest: OwnGuest, storage: str, run_id: str) -> None:
    """Write random bytes to the guest's ``CONTENT_FILE``, and back the guest up without pruning.

    Its disks stay included in backups, so that a job's later backup can be restored too.

    Raises:
        PreflightRefused: that failed.
    """
    site = observer.site
    with _refusing(NOT_BACKED_UP):
        row = site.cluster.guests().get(guest.sid)
        if row is None or not guest.is_marked(site.copies.settings(guest.sid, row.node) or {}, run_id):
            raise SiteError(f"{guest.sid} is not a test guest of this run")
        if error := write_content(site, guest.sid, row.node):
            raise ProtocolError(f"{guest.sid} can't write {CONTENT_FILE}: {error}")
        commands = backing_up(site, guest, row.node, storage, run_id)
        run_all(observer, f"{guest.sid} is backed up", {Batch(guest, row.node, run_id): commands})
        note_backup(observer, guest, storage)


def write_content(site: Site, sid: str, node: str) -> str:
    """Write random bytes to the guest's ``CONTENT_FILE``, and sync them. Return the guest's error, if any."""
    fill = ("dd", "if=/dev/urandom", f"of={CONTENT_FILE}", "bs=4096", "count=256", "conv=fsync")
    filled = run_program(site.inside(sid, node), site.clock.deadline(ASKING), *fill, reads=False)
    return f"dd ended with {filled.status}: {filled.err.strip()[:200]}" if filled.status else ""


def backing_up(
    site: Site, guest: OwnGuest, node: str, storage: str, run_id: str, *, live: bool = True
) -> list[Command]:
    """Return the commands that back the guest up. Unless that is live, it is shut down meanwhile."""
    options = {
        "storage": storage,
        "mode": "snapshot" if live else "stop",
        "remove": "0",
        "prune-backups": "keep-all=1",
        "protected": "0",
        "lockwait": str(LOCK_WAIT),
        "notes-template": guest.mark(run_id),
    }
    return [*_in_backups(site, guest, node, included=True), ("vzdump", guest.number, *flags(options))]


def note_backup(observer: Observer, guest: OwnGuest, storage: str) -> None:
    Note(f"the test guest {guest.sid} was backed up to {storage}").write_to(observer.write)


@contextmanager
def _refusing(code: Code) -> Iterator[None]:
    """Turn what goes wrong into one refusal: it says nothing about the site's HA."""
    try:
        with no_pass():
            yield
    except (NotMet, CantTell) as error:
        raise refusal(code, code.headline, details=error.last_seen) from error
    except SiteError as error:
        raise refusal(code, code.headline, details=str(error)) from error


def _require_free(site: Site, guests: Sequence[OwnGuest]) -> None:
    """Raise PreflightRefused if a number was taken since the layout. The removal relies on numbers that were free."""
    numbers = [int(guest.number) for guest in guests]
    with one_pass(site.clock):
        free = set(free_numbers(site, numbers, {name for guest in guests for name in guest.storages}))
    if taken := [str(number) for number in numbers if number not in free]:
        raise refusal(SITE_CHANGING, f"somebody has just used VMID {', '.join(taken)}, so no test guest was created")


def _make(observer: Observer, batches: Sequence[Batch]) -> None:
    """Make each guest on its node, stopped."""
    site = observer.site
    goal = "the test guests are created"
    if not batches[0].guest.has_disk:
        _make_without_disks(observer, goal, batches)
        return
    if not batches[0].guest.template:
        run_all(observer, goal, {batch: building(site, batch) for batch in batches})
        return
    template = read_template(site, batches[0].guest.template)
    clones = {Batch(batch.guest, template.node, batch.run_id): _cloning(batch, template) for batch in batches}
    run_all(observer, goal, clones, at_once=1)  # a container's template is locked meanwhile
    run_all(observer, goal, {batch: _in_backups(site, batch.guest, batch.node, included=False) for batch in batches})


def _make_without_disks(observer: Observer, goal: str, batches: Sequence[Batch]) -> None:
    """Put each guest's system into the same folder on all nodes that may run it, and then create the guest."""
    site = observer.site
    builds = {}
    creations = {}
    for batch in batches:
        guest = batch.guest
        for node in guest.system_on:
            disk_image.send_programs(site.nodes[node], batch.folder, site.clock.deadline(ASKING))
            builds[replace(batch, node=node)] = disk_image.building_system(guest, batch.folder)
        own = {"description": guest.mark(batch.run_id), "args": disk_image.booting_system(batch.folder)}
        creations[batch] = [("qm", "create", guest.number, *flags(guest.settings | own))]
    run_all(observer, goal, builds)
    run_all(observer, goal, creations)


def _with_volumes(site: Site, guest: OwnGuest) -> OwnGuest:
    settings = site.copies.settings(guest.sid, guest.node) or {}
    return replace(guest, volumes=tuple(volumes_in(settings).values()))


def building(site: Site, batch: Batch) -> list[Command]:
    """Send our programs to the node, and return the commands that build the guest's disk and create the guest.

    A VM gets our mark before its disk, so that the removal can prove that the disk is ours.
    """
    disk_image.send_programs(site.nodes[batch.node], batch.folder, site.clock.deadline(ASKING))
    guest = batch.guest
    image = f"{batch.folder}/disk.raw"
    settings = flags({**guest.settings, "description": guest.mark(batch.run_id)})
    if not guest.is_vm:
        archive = f"{batch.folder}/root.tar.gz"
        root = f"--rootfs={guest.storage}:{guest.size / 2**30:g}"
        return [
            *disk_image.building(guest, batch.folder, archive),
            ("pct", "create", guest.number, archive, root, *settings),
        ]
    drive = {f"{guest.bus}0": f"{guest.storage}:0,import-from={image},{guest.drive_options}"}
    return [
        *disk_image.building(guest, batch.folder, image),
        ("qm", "create", guest.number, *settings),
        ("qm", "set", guest.number, *flags({**drive, "boot": guest.config["boot"]})),
        ("rm", "-f", image),
    ]


def _cloning(batch: Batch, template: Template) -> list[Command]:
    """Return the commands that clone the template on its node, drop unwanted settings, and migrate the clone home.

    Only shared storage could be cloned to another node directly.
    """
    guest = batch.guest
    options = {"full": "1", "storage": guest.storage, "description": guest.mark(batch.run_id)}
    commands: list[Command] = [(guest.tool, "clone", template.number, guest.number, *flags(options))]
    if "protection" in template.settings:  # it forbids the removal of drives
        commands.append((guest.tool, "set", guest.number, "--protection=0"))
    if template.dropped:
        commands.append((guest.tool, "set", guest.number, "--delete", ",".join(template.dropped)))
    commands.append((guest.tool, "set", guest.number, *flags(guest.settings)))
    if template.node != guest.node:
        commands.append((guest.tool, "migrate", guest.number, guest.node))
    return commands


def _in_backups(site: Site, guest: OwnGuest, node: str, *, included: bool) -> list[Command]:
    """Return the commands that include a VM's disks in backups, or leave them out. A container has no such option."""
    settings = (site.copies.settings(guest.sid, node) or {}) if guest.is_vm else {}
    changed = backup_changes(settings, included=included)
    return [("qm", "set", guest.number, *flags(changed))] if changed else []


def replicate(observer: Observer, batches: Sequence[Batch]) -> None:
    """Add the guests' replication jobs, run them, and wait until each replica exists.

    Our own run of a job may fail while the site's jobs hold the node's lock. The scheduler then runs it.
    """
    goal = "the test guests are replicated"
    job_creations: dict[Batch, list[Command]] = {}
    for batch in batches:
        options = flags({"schedule": batch.guest.schedule, "comment": batch.guest.mark(batch.run_id)})
        job_creations[batch] = [
            ("pvesr", "create-local-job", job, to, *options) for job, to in batch.guest.jobs.items()
        ]
    run_all(observer, goal, job_creations)
    runs = {batch: [("pvesr", "run", f"--id={job}") for job in batch.guest.jobs] for batch in batches}
    run_all(observer, goal, runs, may_fail=True)
    guests = [batch.guest for batch in batches]
    bytes_sent = progress.Replications()

    def replicated(_: Observer) -> Answer:
        for guest in guests:
            job_states = observer.site.replication.on(guest.node)
            for job, target in guest.jobs.items():
                if job in job_states and job_states[job].fail_count:
                    return never(f"the replication of {guest.sid} to {target} failed: {job_states[job].error}")
                if job not in job_states or not job_states[job].last_sync:
                    return no(f"{guest.sid} has no replica on {target}")
        return yes(goal)

    wait_until(Condition(goal, replicated, progress=bytes_sent), patience(guests), observer, every=2.0)


def _starting(batch: Batch, *, by_rule: bool, fails_back: bool, by_ha: bool) -> list[Command]:
    """Return the commands that start the guest and put it under HA.

    With ``ha-rebalance-on-start``, HA would choose another node. So we start the guest, or it has its rule first.

    Args:
        by_rule: the cluster has HA rules, not groups.
        fails_back: HA is to prefer the guest's node.
        by_ha: HA must start the guest.
    """
    guest = batch.guest
    comment = {"comment": batch.guest.mark(batch.run_id)}

    def create(what: str, **options: str) -> Command:
        return "pvesh", "create", f"/cluster/ha/{what}", *flags(options | comment)

    node_entries = {node: node for node in guest.only_on}
    if fails_back:
        node_entries[guest.node] = f"{guest.node}:1"  # the higher priority makes HA prefer its node
    nodes = ",".join(node_entries.values())
    strict = "1" if guest.only_on else "0"
    resource = create("resources", sid=guest.sid, state="stopped" if by_ha else "started")
    commands = [resource]
    if nodes and by_rule:
        rule = create("rules", rule=guest.name, type="node-affinity", resources=guest.sid, nodes=nodes, strict=strict)
        commands = [resource, rule]
    elif nodes:
        group = create("groups", group=guest.name, nodes=nodes, restricted=strict)
        commands = [group, (*resource, f"--group={guest.name}")]
    if by_ha:
        return [*commands, ("pvesh", "set", f"/cluster/ha/resources/{guest.sid}", "--state=started")]
    return [(guest.tool, "start", guest.number), *commands]


def _ready(guest: OwnGuest, *, by_ha: bool) -> Condition:
    """Return the condition that HA has started the guest, its LRM guards it, it responds, and it is listed."""

    def ask(observer: Observer) -> Answer:
        site = observer.site
        manager = site.cluster.manager()
        if (service := manager.services.get(guest.sid)) is None:
            return no(f"the HA manager has not taken on {guest.sid}")
        if by_ha and (service.node != guest.node or service.state in ("migrate", "relocate", "error")):
            return never(f"HA couldn't start {guest.sid} on {guest.node}; read “journalctl -u pve-ha-lrm” there")
        if service.state != "started":
            saw = f"{guest.sid} is in the HA state {service.state}"
            return never(saw) if service.state == "error" else no(saw)
        if not (service.running and service.node in manager.lrms and manager.lrms[service.node].guarded):
            return no(f"the LRM of {service.node} has not taken on {guest.sid}")
        if (answer := responds(guest, service.node).ask(observer)).verdict != "yes":
            return answer
        row = site.cluster.guests().get(guest.sid)  # pvestatd tells the cluster every ten seconds
        return yes(f"{guest.sid} responds") if row and row.status == "running" else no(f"{guest.sid} isn't listed yet")

    return Condition(f"{guest.sid} responds under HA", ask)
