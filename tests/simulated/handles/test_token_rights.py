"""What the product makes of an API that shows our token a part only: it can't tell, and says which right is missing."""

from collections.abc import Mapping
from dataclasses import replace

import pytest

from pytest_pveha.base.errors import AuthRefused
from pytest_pveha.faults.restore_allowed import not_restorable
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.handles.node import ClockOffset
from pytest_pveha.inventory.own_guests import OwnGuests
from pytest_pveha.observe.answer import Answer
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.backups import verified
from pytest_pveha.readiness.checks import checks_about
from pytest_pveha.readiness.storage import replicas
from pytest_pveha.sim.world.access import privileges
from tests.support.api_kit import CLOCK, FIRST, THIRD, observer_of, said_against
from tests.support.fake_site import fake_node, manager, membership, state
from tests.support.servers_kit import PlayingGate, small_site

EVERYTHING = sorted(privileges("9.1.9"))


def played(acl: Mapping[str, list[str]], *guests: Guest) -> Observer:
    """A site with a backup server, whose token has these privileges on these paths."""
    return observer_of(small_site(backup={"storage": "pbs1"}, token_acl=list(acl.items())), *guests)


def without(*lacking: str) -> list[str]:
    """Every privilege but these."""
    return [name for name in EVERYTHING if name not in lacking]


def answer_of(name: str, observer: Observer) -> Answer:
    """The answer of that check of the backups."""
    checks = {check.name: check for check in (*checks_about("backups"), verified(THIRD))}
    return ask(checks[name].ask, observer)


@pytest.mark.parametrize(
    ("acl", "needs"),
    [
        ({"/": EVERYTHING, "/vms/103": without("VM.Backup")}, "VM.Backup on /vms/103"),
        ({"/": without("Datastore.Allocate", "Datastore.AllocateSpace")}, "Datastore.AllocateSpace on /storage/pbs1"),
    ],
)
@pytest.mark.parametrize(
    "name", ["backups-recent", "backups-verified", "restore-key", "ha-guests-backed-up", "backup-verified"]
)
def test_backups_that_our_token_may_not_see_are_not_missing(name: str, acl: dict[str, list[str]], needs: str) -> None:
    """PVE omits them from its list: nobody can tell whether there are any, or whether they are encrypted."""
    acl = {path: [name for name in held if name != "Datastore.Allocate"] for path, held in acl.items()}
    answer = answer_of(name, played(acl, FIRST, THIRD))
    assert answer.verdict == "cant_tell"
    assert needs in answer.saw


def test_with_the_rights_a_missing_backup_is_missing() -> None:
    """What our token may see and is not there is not there."""
    observer = played({"/": EVERYTHING}, FIRST, Guest("vm:190", "gold", None, ()))
    answer = answer_of("backups-recent", observer)
    assert [(found.code, found.subject) for found in answer.findings] == [("no-backup", "vm:190")]


def test_disks_that_our_token_may_not_see_are_not_gone() -> None:
    """A copy's disks are looked for after it was destroyed: an empty list is no proof without the right to see them."""
    blind = {"/": without("Datastore.Allocate", "VM.Config.Disk")}
    backups = played(blind).site.backups
    assert backups is not None
    with pytest.raises(AuthRefused, match=r"it needs VM\.Config\.Disk on /vms/101"):
        backups.disks("shared", "vm:101", "pve1", CLOCK.deadline(5))
    backups = played({"/": EVERYTHING}).site.backups
    assert backups is not None
    assert len(backups.disks("shared", "vm:101", "pve1", CLOCK.deadline(5))) == 1
    assert backups.disks("shared", "vm:9000", "pve1", CLOCK.deadline(5)) == {}


VM = {"scsi0": "shared:vm-101-disk-0", "net0": "virtio,bridge=vmbr0,tag=20,link_down=1"}
CT = {"rootfs": "shared:subvol-102-disk-0", "unprivileged": "1", "net0": "name=eth0,bridge=vmbr0"}


@pytest.mark.parametrize(
    ("settings", "lacks", "said"),
    [
        (VM, "SDN.Use", "SDN.Use on /sdn/zones/localnetwork/vmbr0/20"),
        (VM, "VM.Allocate", "VM.Allocate on /vms/9000"),
        (VM, "VM.Config.Network", "VM.Config.Network on /vms/9000"),
        (VM, "VM.GuestAgent.Unrestricted", "VM.GuestAgent.Unrestricted (VM.Monitor before PVE 9) on /vms/9000"),
        (VM | {"hostpci0": "mapping=gpu,pcie=1"}, "Mapping.Use", "Mapping.Use on /mapping/pci/gpu"),
        (VM | {"rng0": "source=/dev/hwrng"}, "Mapping.Use", "Mapping.Use on /mapping/hwrng"),
        (VM | {"usb0": "host=1234:5678"}, "", "it has usb0, which PVE lets root@pam alone restore"),
        (VM | {"hostpci1": "0000:3b:00.0,pcie=1"}, "", "it has hostpci1, which PVE lets root@pam alone restore"),
        (CT | {"mp0": "/srv/data,mp=/data"}, "", "it has mp0, which PVE lets root@pam alone restore"),
        (CT | {"unprivileged": "0"}, "Sys.Modify", "Sys.Modify on / (to make a privileged container)"),
        (CT, "SDN.Use", "SDN.Use on /sdn/zones/localnetwork/vmbr0"),
        (CT, "Sys.Modify", ""),
        (VM | {"usb0": "spice"}, "Mapping.Use", ""),
    ],
)
def test_what_a_restore_needs_is_known_before_it(settings: dict[str, str], lacks: str, said: str) -> None:
    """The message names right and path; what PVE would not ask for is not asked for."""
    site = played({"/": without("Datastore.Allocate", lacks)}).site
    copy = "ct:9000" if "rootfs" in settings else "vm:9000"
    why = not_restorable(site, settings, copy, "local-lvm", "VM.GuestAgent.Unrestricted|VM.Monitor", ["pve1"])
    assert said in why
    assert bool(why) == bool(said)


def test_version_8_restores_a_privileged_container_without_sys_modify() -> None:
    spec = small_site(version="8.4.21", backup={"storage": "pbs1"}, token_lacks=["Sys.Modify"])
    privileged = CT | {"unprivileged": "0"}
    assert not_restorable(observer_of(spec).site, privileged, "ct:9000", "local-lvm", "", ["pve1"]) == ""


def refused(acl: Mapping[str, list[str]]) -> list[str]:
    """The same of a token with these privileges on these paths."""
    return said_against(played(acl, FIRST, THIRD))


def test_a_role_on_a_guests_own_path_takes_away_what_it_does_not_have() -> None:
    """The rights on / are whole, and the guest with a role of its own is seen by nobody: HA's list still has it."""
    assert refused({"/": EVERYTHING}) == []
    (said, *_) = refused({"/": EVERYTHING, "/vms/103": ["VM.GuestAgent.Unrestricted"]})
    assert "VM.Audit on /vms/103" in said
    assert "VM.PowerMgmt on /vms/103" in said


@pytest.mark.parametrize(
    ("path", "lacks", "what"),
    [
        ("/nodes/pve2", "Sys.Audit", "may read the cluster, and heal it"),
        ("/nodes/pve2", "Sys.PowerMgmt", "may shut nodes down cleanly"),
        ("/vms/101", "VM.GuestAgent.Unrestricted", "may count the canaries' writes"),
        ("/vms/103", "VM.Backup", "sees the guests' backups"),
        ("/vms/9000", "VM.Allocate", "may restore them"),
    ],
)
def test_each_path_that_is_used_is_asked(path: str, lacks: str, what: str) -> None:
    """One right is missing on one path: its line says so, and no other."""
    acl = {"/": without("Datastore.Allocate"), path: without("Datastore.Allocate", lacks)}
    (said,) = refused(acl)
    assert what in said
    assert f"{lacks} " in said
    assert path in said


def test_the_agents_need_a_right_of_their_own() -> None:
    """To ask a VM's agent anything takes VM.GuestAgent.Audit, or more."""
    acl = {"/": without("VM.GuestAgent.Audit", "VM.GuestAgent.Unrestricted")}
    said = "; ".join(refused(acl))
    assert "may ask the guests' agents: our API token has not VM.GuestAgent.Audit (VM.Monitor before PVE 9)" in said


@pytest.mark.slow
def test_replication_that_our_token_may_not_see_is_not_missing() -> None:
    """PVE lists a guest's jobs only for whoever may see the guest."""
    assert ask(replicas.ask, _replicated(EVERYTHING)).verdict == "yes"
    answer = ask(replicas.ask, _replicated(["VM.Backup"]))
    assert answer.verdict == "cant_tell"
    assert "it needs VM.Audit on /vms/101" in answer.saw


@pytest.mark.slow
def test_the_replica_of_a_guest_without_ha_is_read_on_its_node() -> None:
    observer = _replicated(EVERYTHING)
    state(observer.site.cluster, manager=manager({}))
    assert ask(replicas.ask, observer).verdict == "yes"


@pytest.mark.slow
@pytest.mark.parametrize(("has_test_guests", "verdict"), [(True, "yes"), (False, "no")])
def test_without_ha_guests_replication_is_for_the_test_guests(has_test_guests: bool, verdict: str) -> None:
    block = OwnGuests(ids=(9100, 9139)) if has_test_guests else None
    site = replace(_replicated(EVERYTHING).site, guests=Guests([]), replicated=frozenset(), test_guests=block)
    assert ask(replicas.ask, Observer(site, lambda kind, data: None)).verdict == verdict


def _replicated(held: list[str]) -> Observer:
    """A site that replicates vm:101, on whose own path the token has these privileges."""
    world = small_site(
        storages=[{"name": "tank", "kind": "zfs"}, {"name": "nfs1", "kind": "nfs", "server": "10.99.8.8"}],
        guests=[{"vmid": 101, "name": "svc1", "node": "pve1", "storage": "tank"}],
        replication=[{"guest": "vm:101", "target": "pve2"}],
        token_acl=[["/", EVERYTHING], ["/vms/101", held]],
    )
    PlayingGate(world).play(3600)
    return observer_of(
        world,
        FIRST,
        nodes=[fake_node("pve1", clock_offset=ClockOffset(0.0, 0.0))],
        cluster=dict(membership=membership(*world.nodes), manager=manager({"vm:101": "started"}, on=world.nodes)),
        replica_age=3600.0,
        replicated=frozenset({"vm:101"}),
    )
