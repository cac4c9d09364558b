"""A standby as administrators set one up: what its checks find, which backup it restores, and what it drafts."""

import json
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import InventoryError, NotMet, Unreachable
from pytest_pveha.cli.describe.access import Access
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.interview import Person
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.cli.describe.standby import propose_standby
from pytest_pveha.cli.runbook import standby as runbook
from pytest_pveha.cli.runbook.draft import _of_standby
from pytest_pveha.cli.runbook.standby import restores
from pytest_pveha.faults.backup_restore import chosen
from pytest_pveha.handles.backup.backups import Backups, StorageUsage
from pytest_pveha.handles.backup.isolation import addresses
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.inventory.objectives import drills
from pytest_pveha.observe.copies import BOOTS, Original, RestoredCopy, comes_up
from pytest_pveha.results.history import History
from pytest_pveha.run.planning.free_capacity import room_for_drill
from pytest_pveha.scenario.standby import standby_tier
from pytest_pveha.sim.world.pbs import DAY
from tests.support import night_team
from tests.support.fake_site import fake
from tests.support.standby_kit import Standby, inventory_of
from tests.support.standby_site import BLOCKS, PLAYED

GUESTS = BLOCKS["standby"]["guests"]
RESTORE = BLOCKS["backup"]["restore"]
TWO_TIERS = {
    "standby": {"guests": GUESTS | {"vm:103": {"tier": "silver"}}},
    "objectives": {"tiers": {"silver": {"rto": "8 h", "rpo": "48 h"}, "gold": {"rto": "1 h", "rpo": "48 h"}}},
}


def older(standby, sid, days):
    for backup in standby.backups(sid):
        backup.time -= round(days * DAY)


def saved_with(sid, **settings):
    standby = Standby()
    for backup in standby.backups(sid):
        backup.config = backup.config | settings
    return standby


def choice(standby, sid):
    tier = standby_tier(standby.site, standby.inventory.model, "gold")
    return chosen(standby.observer, next(guest for guest in tier.guests if guest.sid == sid))


# --- the backups


@pytest.mark.parametrize("played", [{}, {"encrypted": True}, {"files": True}])
def test_a_healthy_standby_has_no_finding(played):
    assert Standby(backup=played).found() == set()


def test_a_backup_that_nobody_has_verified_counts():
    standby = Standby()
    standby.backups("vm:101")[0].verification = None
    assert standby.found() == set()
    assert choice(standby, "vm:101").backup.taken == standby.backups("vm:101")[0].time


@pytest.mark.parametrize(
    ("flaw", "found"),
    [({"finished": False}, set()), ({"verification": "failed"}, {("standby-backup-damaged", "vm:101", "warning")})],
)
def test_the_backup_before_an_unusable_one_counts(flaw, found):
    standby = Standby()
    newest, before, _ = standby.backups("vm:101")
    standby.world.pbs.snapshots.remove(newest)
    standby.world.pbs.snapshots.append(replace(newest, **flaw))
    assert standby.found() == found
    assert choice(standby, "vm:101").backup.taken == before.time
    older(standby, "vm:101", 1)
    assert ("standby-backup-old", "vm:101", "rejected") in standby.found()


def test_a_backup_from_the_future_hides_no_old_one():
    standby = Standby()
    older(standby, "vm:101", 3)
    standby.backups("vm:101")[0].time += 30 * DAY
    assert standby.found() == {("standby-backup-old", "vm:101", "rejected")}


def test_the_standbys_own_guest_with_that_number_hides_no_stopped_sync():
    standby = Standby()
    own = [one for one in standby.backups("vm:103") if one.config["name"] == "jump-host"]
    assert choice(standby, "vm:103").contents.settings["name"] == "shop-web"
    for backup in standby.world.pbs.snapshots:
        backup.time -= 0 if backup in own else 5 * DAY
    assert standby.found() == {("standby-sync-stopped", "offsite", "rejected")}


def test_the_standbys_own_container_may_have_the_same_number_and_name():
    standby = Standby(guests=[{"id": "ct:102", "name": "dns", "ha": False}])
    own = standby.backups("ct:102")[0].config
    every = standby.world.pbs.snapshots
    standby.world.pbs.snapshots = [one for one in every if one.config != own]
    assert standby.found() == set()
    standby.world.pbs.snapshots = [one for one in every if one.vmid != 102 or one.config == own]
    assert {effect for _, _, effect in standby.found()} == {"inconclusive"}


def test_a_datastore_that_is_too_large_to_list_is_judged_guest_by_guest(monkeypatch):
    standby = Standby()
    get = standby.api.get

    def impatient(path, **params):
        if path.endswith("offsite/content") and "vmid" not in params:
            raise Unreachable("596 Connection timed out")
        return get(path, **params)

    monkeypatch.setattr(standby.api, "get", impatient)
    assert standby.found() == set()
    older(standby, "vm:101", 5)
    assert standby.found() == {("standby-backup-old", "vm:101", "rejected")}


def test_a_guest_whose_backups_have_vanished_is_rejected_and_gets_no_new_one():
    standby = Standby()
    standby.world.pbs.snapshots = [one for one in standby.world.pbs.snapshots if one.vmid != 101]
    assert standby.found() == {("standby-no-backup", "vm:101", "rejected")}
    with pytest.raises(NotMet, match="storage offsite has no usable backup of vm:101"):
        choice(standby, "vm:101")


def test_only_the_named_namespace_counts():
    played = {"others": {"branch": ["ct:102"]}}
    assert Standby(backup=played).found() == {("standby-no-backup", "ct:102", "rejected")}
    standby = Standby(
        {"standby": {"guests": GUESTS | {"ct:102": {"tier": "gold", "storage": "branch"}}}}, backup=played
    )
    assert standby.found() == set()
    assert choice(standby, "ct:102").backup.storage == "branch"


def test_a_silent_backup_server_is_neither_good_nor_bad():
    standby = Standby()
    standby.world.pbs.go()
    assert {effect for _, _, effect in standby.found()} == {"inconclusive"}


def test_a_gap_and_backups_that_have_stopped_only_warn():
    standby = Standby({"objectives": {"tiers": {"gold": {"rto": "1 h", "rpo": "72 h"}}}})
    oldest = standby.backups("vm:101")[-1]
    standby.world.pbs.snapshots += [replace(oldest, time=oldest.time - days * DAY) for days in (4, 5, 6)]
    older(standby, "ct:102", 2)
    assert standby.found() == {
        ("standby-backup-gap", "vm:101", "warning"),
        ("standby-backups-stopped", "ct:102", "warning"),
    }


def test_a_new_guest_warns_and_a_retired_or_unwanted_one_does_not():
    others = [{"id": sid} for sid in ("vm:130", "vm:131", "vm:132")]
    standby = Standby({"standby": {"guests": GUESTS, "left_out": ["vm:131"]}}, first_site=others)
    older(standby, "vm:132", 30)
    assert [one.headline for one in standby.findings()] == [
        "backups of vm:130 arrive on the standby, and no drill takes them over"
    ]


@pytest.mark.parametrize(
    ("key", "value", "code"),
    [("fingerprint", "aa:bb:cc:dd:00:11:22:33", "standby-no-key"), ("owner", "root@pam", "standby-may-not-read")],
)
def test_a_backup_that_the_standby_cant_open_is_rejected(key, value, code):
    standby = Standby(backup={"encrypted": True})
    setattr(standby.backups("vm:101")[0], key, value)
    assert standby.found() == {(code, "vm:101", "rejected")}


# --- what the guests need


@pytest.mark.parametrize(
    ("settings", "lacks"),
    [
        ({"net1": "virtio=BC:24:11:00:00:07,bridge=vmbr7"}, "bridge vmbr7 on pve1"),
        ({"cores": "512"}, "512 processors on pve1"),
        ({"cpu": "x86-64-v4"}, "the features of CPU type x86-64-v4"),
        ({"machine": "pc-q35-99.1+pve1"}, "machine type pc-q35-99.1+pve1"),
        ({"hookscript": "local:snippets/hook.sh"}, "hook script local:snippets/hook.sh"),
    ],
)
def test_what_a_guest_lacks_is_named(settings, lacks):
    (finding,) = Standby(first_site=[{"id": "vm:101", "settings": settings}]).findings()
    assert (finding.code, finding.subject, finding.counts) == ("standby-lacks", "vm:101", True)
    assert lacks in finding.headline


def test_a_vm_without_an_agent_only_warns():
    standby = Standby(first_site=[{"id": "vm:103", "agent": False}])
    assert standby.found() == {("standby-boot-unseen", "vm:103", "warning")}


@pytest.mark.parametrize(
    ("sid", "settings", "codes"),
    [
        ("vm:101", {"machine": "pc-i440fx-7.2+pve0", "ide2": "none,media=cdrom", "usb0": "spice"}, []),
        ("vm:101", {"scsi1": "ceph:vm-101-disk-1,backup=0,size=500G"}, ["standby-disk-left-out"]),
        ("ct:102", {"mp0": "ceph:vm-102-disk-1,mp=/srv,size=8G"}, ["standby-disk-left-out"]),
        ("vm:101", {"ide2": "isos:iso/debian.iso,media=cdrom"}, ["standby-image-left-out"]),
        ("vm:101", {"hostpci0": "mapping=gpu"}, ["standby-guest-tied"]),
        ("vm:101", {"name": "test-box"}, ["standby-other-name"]),
        ("ct:102", {"hostname": "test-box"}, ["standby-other-name"]),
    ],
)
def test_what_a_drill_cant_show_of_a_guest_warns(sid, settings, codes):
    assert saved_with(sid, **settings).found() == {(code, sid, "warning") for code in codes}


@pytest.mark.parametrize(
    ("has_booted", "age", "verdict"), [(True, BOOTS, "cant_tell"), (False, BOOTS, "no"), (True, 30, "no")]
)
def test_a_vm_that_works_without_its_promised_agent_isnt_called_dead(has_booted, age, verdict):
    standby = Standby()
    process = standby.world.guests[103].processes["pve1"]
    process.agent_up = False
    process.answering = has_booted
    process.started_at = process.booted_at = standby.world.timeline.now - round(age * SECOND)
    copy = RestoredCopy("vm:103", "pve1", Guest("vm:101", "gold", None, ()), "", 0, Original.saved_as({"agent": "1"}))
    assert comes_up(copy).ask(standby.observer).verdict == verdict


def test_a_tier_needs_memory_beside_those_that_are_due_before_it():
    standby = Standby(TWO_TIERS, first_site=[{"id": sid, "memory": "40 GiB"} for sid in ("vm:101", "vm:103")])
    assert standby.found("gold") == set()
    assert standby.found("silver") == {("standby-too-little-memory", "silver", "rejected")}


@pytest.mark.parametrize(
    "large", [{"id": "ct:102"}, {"id": "vm:101", "settings": {"balloon": "2048"}}], ids=["limit", "balloon"]
)
def test_memory_that_a_guest_may_not_need_only_warns(large):
    standby = Standby(first_site=[large | {"memory": "60 GiB"}])
    assert standby.found() == {("standby-memory-tight", "gold", "warning")}


def test_a_tier_may_be_spread_over_the_nodes():
    large = [{"id": sid, "memory": "40 GiB"} for sid in ("vm:101", "vm:103")]
    standby = Standby({"nodes": {"pve1": {}, "pve2": {}}}, first_site=large)
    assert standby.found() == set()
    assert {printed.step.node for printed in restores(standby.site, standby.inventory.model)} == {"pve1", "pve2"}


@pytest.mark.parametrize(
    ("memory", "found"), [("24 GiB", set()), ("36 GiB", {("standby-too-little-memory", "gold", "rejected")})]
)
def test_no_vm_fits_into_the_leftovers_of_two_nodes(memory, found):
    blocks = {"nodes": {"pve1": {}, "pve2": {}}, "standby": {"guests": GUESTS | {"vm:104": {"tier": "gold"}}}}
    large = [{"id": sid, "memory": memory} for sid in ("vm:101", "vm:103", "vm:104")]
    assert Standby(blocks, first_site=large).found() == found


def test_disks_that_fit_only_if_they_are_thin_cant_be_judged():
    assert Standby(backup={"space": "20 GiB"}).found() == {("standby-too-little-space", "gold", "inconclusive")}


def test_a_storage_that_isnt_active_isnt_called_too_small(monkeypatch):
    monkeypatch.setattr(Backups, "room", lambda *_: StorageUsage(False, 0, 0))
    (finding,) = Standby().findings()
    assert finding.verdict == "inconclusive"
    assert "storage local-lvm isn't active on pve1" in finding.text


@pytest.mark.parametrize("spacious", ["pve1", "pve2"])
def test_the_drill_restores_a_guest_where_its_disks_fit(monkeypatch, spacious):
    def room(self, storage, node):
        return StorageUsage(True, 100 * 2**30, 0 if node == spacious else 90 * 2**30)

    monkeypatch.setattr(Backups, "room", room)
    assert choice(Standby({"nodes": {"pve1": {}, "pve2": {}}}), "vm:101").node == spacious


# --- the inventory


@pytest.mark.parametrize(
    ("blocks", "error"),
    [
        ({"guests": [{"id": "vm:103", "tier": "gold"}]}, "guests: can't be combined with standby"),
        ({"backup": {"storage": "offsite"}}, "standby: needs backup.storage and backup.restore"),
        ({"backup": {"storage": "offsite", "restore": RESTORE | {"live": True}}}, "live: doesn't apply to a standby"),
        ({"standby": {"guests": {"vm:101": {"tier": "tin"}}}}, "standby.guests.*tier: "),
        ({"standby": {"guests": {"vm:104": {"tier": "gold"}}}}, "backup.restore.guests.*vm:101"),
        ({"standby": {"guests": GUESTS, "order": ["vm:104"]}}, "standby.order.*vm:104"),
        ({"standby": {"guests": GUESTS, "order": ["vm:101", "vm:101"]}}, "standby.order.*twice"),
        ({"objectives": {"tiers": {"gold": {"rto": "1 h"}}}}, "gold: has no rpo"),
    ],
)
def test_a_wrong_inventory_is_refused(blocks, error):
    with pytest.raises(InventoryError, match=error):
        inventory_of(blocks)


@pytest.mark.parametrize(
    ("blocks", "changed"),
    [
        ({"backup": {"storage": "copy", "restore": RESTORE}}, [*GUESTS]),
        ({"backup": {"storage": "offsite", "restore": RESTORE | {"storage": "shared"}}}, [*GUESTS]),
        ({"backup": {"storage": "offsite", "restore": RESTORE | {"guests": {}}}}, ["vm:101"]),
        ({"standby": {"guests": GUESTS, "by_operator": True}}, [*GUESTS]),
        ({"standby": {"guests": GUESTS | {"ct:102": {"name": "ntp", "tier": "gold"}}}}, ["ct:102"]),
        ({"standby": {"guests": GUESTS, "left_out": ["vm:130"]}}, []),
        ({"standby": {"guests": GUESTS, "order": ["vm:103"]}}, ["vm:103"]),
    ],
)
def test_a_drill_is_another_if_a_guest_is_restored_or_checked_differently(blocks, changed):
    before = drills(inventory_of())
    after = drills(inventory_of(blocks))
    assert [sid for sid in GUESTS if before[sid] != after[sid]] == changed


# --- init


def proposed(standby, person=None):
    draft = Draft({"site": {"name": "munich"}, "nodes": {name: {} for name in standby.world.nodes}})
    source = Source(Access((), "", "", Path()), standby.api, standby.site.clock, nodes={})
    return propose_standby(source, draft, person), draft


def test_init_proposes_the_guests_that_live_elsewhere():
    standby = Standby(first_site=[{"id": "vm:130"}], backup={"others": {"branch": ["ct:102"]}})
    older(standby, "vm:130", 30)
    for backup in standby.backups("vm:103"):
        backup.time -= DAY * (backup.config["name"] == "jump-host")
    is_standby, draft = proposed(standby)
    assert is_standby
    assert draft.get("backup", "storage") == "offsite"
    assert draft.get("standby") == {
        "guests": {
            "vm:101": {"name": "shop-db", "tier": "gold"},
            "ct:102": {"name": "dns", "tier": "gold", "storage": "branch"},
            "vm:103": {"name": "shop-web", "tier": "gold"},
        },
        "left_out": ["vm:130"],
    }


def test_a_template_is_left_out_and_fails_no_standby():
    standby = saved_with("vm:101", template="1")
    assert proposed(standby)[1].get("standby", "left_out") == ["vm:101"]
    assert {effect for _, _, effect in standby.found()} == {"inconclusive"}


def test_init_doesnt_take_the_first_sites_server_for_the_copy(monkeypatch):
    standby = Standby(backup={"others": {"berlin": []}})
    pbs = standby.world.pbs
    stored = {"offsite": pbs.snapshots, "berlin": [replace(one, time=one.time + 3600) for one in pbs.snapshots]}
    pbs.snapshots = [*stored["offsite"], *stored["berlin"]]
    monkeypatch.setattr(pbs, "on", stored.get)
    _, draft = proposed(standby)
    assert draft.get("backup", "storage") == "offsite"
    assert "berlin" in draft.guesses["backup", "storage"]
    assert not any("storage" in guest for guest in draft.get("standby", "guests").values())
    assert proposed(standby, fake(Person, confirm=True, ask="berlin"))[1].get("backup", "storage") == "berlin"


def test_init_doesnt_take_a_stray_file_for_the_copy(monkeypatch):
    standby = Standby(backup={"others": {"nas": []}})
    pbs = standby.world.pbs
    get = standby.api.get
    stray = replace(standby.backups("vm:101")[0], time=standby.backups("vm:101")[0].time - 4 * DAY)
    stored = {"offsite": pbs.snapshots, "nas": [stray]}
    pbs.snapshots = [*pbs.snapshots, stray]
    monkeypatch.setattr(pbs, "on", stored.get)

    def with_nfs(path, **params):
        reply = get(path, **params)
        for row in reply.value if path == "/storage" else ():
            row |= {"type": "nfs"} if row["storage"] == "nas" else {}
        return reply

    monkeypatch.setattr(standby.api, "get", with_nfs)
    _, draft = proposed(standby)
    assert draft.get("backup", "storage") == "offsite"
    assert "nas" in draft.guesses["backup", "storage"]


def test_a_cluster_becomes_a_standby_only_if_somebody_says_so():
    standby = Standby({"nodes": {"pve1": {}, "pve2": {}, "pve3": {}}})
    for person in (None, fake(Person, confirm=False)):
        is_standby, draft = proposed(standby, person)
        assert (is_standby, draft.get("standby")) == (False, None)
    _, draft = proposed(standby, fake(Person, confirm=True, ask="Berlin"))
    assert draft.get("standby", "first_site") == "Berlin"


def test_init_doesnt_ask_about_the_backups_of_own_guests():
    standby = Standby()
    standby.world.pbs.snapshots = [one for one in standby.backups("vm:103") if one.config["name"] == "jump-host"]
    assert proposed(standby, fake(Person))[0] is False


# --- the runbook


def test_the_runbook_has_the_commands_in_order_and_overwrites_no_guest():
    standby = Standby(TWO_TIERS, first_site=PLAYED["first_site"])
    steps = restores(standby.site, standby.inventory.model)
    (mac,) = addresses(steps[-1].step.settings)
    assert [(printed.step.tier, printed.command) for printed in steps] == [
        ("gold", 'pct restore 102 "$(newest offsite 102 ct)" --storage local-lvm && pct start 102'),
        ("gold", 'qmrestore "$(newest offsite 101 vm)" 101 --storage local-lvm && qm start 101'),
        ("silver", f'qmrestore "$(newest offsite 103 vm {mac})" 9010 --storage local-lvm && qm start 9010'),
    ]


def test_the_runbook_restores_a_guest_where_its_disks_fit():
    first = {"id": "ct:102", "memory": "16 GiB", "settings": {"startup": "order=1"}}
    standby = Standby({"nodes": {"pve1": {}, "pve2": {}}}, first_site=[first])
    for backup in (*standby.backups("vm:101"), *standby.backups("vm:103")):
        backup.size = 300 * 2**30
    assert standby.found() == set()
    assert {printed.step.node for printed in restores(standby.site, standby.inventory.model)[1:]} == {"pve1", "pve2"}


def test_the_runbook_starts_no_guest_with_a_device_of_the_first_site():
    standby = saved_with("vm:101", hostpci0="0000:3b:00.0")
    tied = restores(standby.site, standby.inventory.model)[-1]
    assert (tied.command, tied.tied) == ('qmrestore "$(newest offsite 101 vm)" 101 --storage local-lvm', ("hostpci0",))


@pytest.mark.slow
def test_the_printed_runbook_restores_the_first_sites_guests_and_not_the_standbys_own():
    standby = Standby()
    back = night_team.follow(standby.world, _of_standby(standby.inventory, standby.site, History()))
    assert list(back) == ["ct:102", "vm:101", "vm:103"]
    assert standby.world.guests[9010].name == "shop-web"


def steps_of(standby):
    return {printed.step.sid: printed.step for printed in restores(standby.site, standby.inventory.model)}


def test_the_inventorys_order_comes_before_tiers_and_startup():
    standby = Standby(TWO_TIERS | {"standby": TWO_TIERS["standby"] | {"order": ["vm:103"]}})
    assert list(steps_of(standby)) == ["vm:103", "ct:102", "vm:101"]


def test_the_runbook_and_the_drill_leave_out_a_missing_image():
    standby = saved_with("vm:101", ide2="isos:iso/debian.iso,media=cdrom")
    command = restores(standby.site, standby.inventory.model)[1].command
    assert command.endswith("&& qm set 101 --ide2 none,media=cdrom && qm start 101")
    assert choice(standby, "vm:101").ejected == ("ide2",)


@pytest.mark.parametrize(("own", "place", "code"), [({}, 2, "restore-no-space"), ({"data_size": "90 GiB"}, 1, None)])
def test_a_large_disk_is_last_unless_its_data_fits(own, place, code):
    standby = Standby({"backup": {"storage": "offsite", "restore": RESTORE | {"guests": {"vm:101": own}}}})
    standby.backups("vm:101")[0].size = 2 * 2**40
    step = list(steps_of(standby).values())[place]
    assert (step.sid, step.hindrance and step.hindrance.code) == ("vm:101", code)


def test_the_plan_announces_what_runs_together_and_what_alone():
    sizes = {"vm:101": "40 GiB", "ct:102": "40 GiB", "vm:103": "2 GiB"}
    large = [{"id": sid, "memory": memory} for sid, memory in sizes.items()]
    standby = Standby({"nodes": {"pve1": {}, "pve2": {}}}, first_site=large)
    assert [step.is_together for step in steps_of(standby).values()] == [True, False, True]
    together, alone = room_for_drill(standby.inventory, standby.site)
    assert "42.0 GiB" in together
    assert alone.endswith("ct:102.")


def test_daily_backups_show_no_rpo_of_eight_hours():
    standby = Standby({"objectives": {"tiers": {"gold": {"rto": "1 h", "rpo": "8 h"}}}})
    assert standby.found() == {("standby-rpo-unproven", sid, "warning") for sid in GUESTS}


def test_the_runbook_waits_for_a_guests_delay():
    standby = saved_with("vm:101", startup="order=2,up=90")
    assert restores(standby.site, standby.inventory.model)[1].command.endswith("qm start 101 && sleep 90")


def test_the_runbook_finds_the_newest_usable_backup_of_the_right_kind():
    def row(name, **more):
        return {"volid": f"offsite:backup/{name}T02:00:00Z", "format": f"pbs-{name[:2]}", "size": 900, **more}

    listed = [
        row("ct/102/2026-12-30"),
        row("ct/102/2026-12-29"),
        row("ct/102/2026-12-31", verification={"state": "failed"}),
        row("ct/102/2027-01-01", size=1),
        row("vm/102/2026-03-01", verification={"state": "ok"}),
    ]
    template = Path(runbook.__file__).with_name("standby.md.j2").read_text()
    (function,) = (block for block in template.split("\n\n") if "newest()" in block)
    script = f"pvesh() {{ echo '{json.dumps(listed)}'; }}\n{function}\nnewest offsite 102 ct; newest offsite 102 vm"
    found = subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=True).stdout.split()
    assert found == [listed[0]["volid"], listed[-1]["volid"]]
