"""The copies of one node's guests boot together, and show whom they need."""

from functools import partial

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.recovery import recoveries_of
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.observe.site_facts.address_owners import AddressOwners
from pytest_pveha.results.history.figures import RESTORE_TASK, START_TASK, figures
from pytest_pveha.scenario.copy_groups.holds import staggered_starts
from pytest_pveha.sim.world.guest_needs import GuestNeeds
from tests.support import whole_run

pytestmark = pytest.mark.usefixtures("file_in_process")

RESTORES = ("-k", "test_restored_beside", "--pveha-restore-all")
CONSENT = {
    "destructive": True,
    "cluster": "lab",
    "granted_by": "J. Doe",
    "ticket": "CHG-1",
    "purpose": "night",
    "production": "all",
    "not_before": "2020-01-01T00:00:00Z",
    "not_after": "2099-01-01T00:00:00Z",
    "targets": "all",
}
ROTTEN = """
from dataclasses import replace
from pytest_pveha.sim.defects import defect

@defect("a chunk of one backup has rotted")
def rotten(site):
    site.replace("backup", lambda backup, newer: replace(backup, corrupt=backup.vmid == 101))
"""
NO_START = """
from pytest_pveha.sim.defects import defect

@defect("one copy can't start")
def no_start(site):
    site.replace("start_error", lambda error, guest, node: "no such CPU" if guest.content == "vm:101" else error)
"""
CROWDED = """
from pytest_pveha.sim.defects import defect
from pytest_pveha.sim.world import bridges

@defect("production needs the memory of a copy that is booting")
def crowded(site):
    def give_way():
        for guest in list(site.world.guests.values()):
            if guest.content == "vm:101" and (neighbour := bridges.neighbour_of(site.world, guest)):
                neighbour.gave_way = True
                site.world.guest_acts.gone(guest, guest.config_node, "stopped", hard=True)

    site.on("guest_answers", lambda guest: guest.content == "vm:102" and give_way())
"""


def guest(sid, node="pve1", needs=None, gives_up=False, retry=2, **more):
    services = [{"port": 8080, "needs": needs, "gives_up": gives_up, "retry": retry}] if needs else []
    return {"id": sid, "node": node, "boot_seconds": 10, "services": services, **more}


def restored(
    *guests,
    faults=None,
    never_touch=(),
    words=RESTORES,
    within="2 min",
    rto="3 min",
    restore_rto=None,
    onto="shared",
    **simulator,
):
    """Return the run that restores these guests. An RTO of 3 minutes makes each hold a minute long."""
    blocks = {
        "guests": [{"id": one["id"], "tier": "gold"} for one in guests if one.get("ha", True)],
        "objectives": {"tiers": {"gold": {"rto": rto}}},
        "backup": {"storage": "pbs1", "restore": {"ids": [9000, 9009], "boot_within": within}},
    }
    if onto:
        blocks["backup"]["restore"]["storage"] = onto
    if restore_rto:
        blocks["objectives"]["restore_rto"] = restore_rto
    with whole_run.place() as here:
        if faults:
            cluster = whole_run.YAML().load(here.inventory())["cluster"]["name"]
            protected = {"never_touch": {"guests": list(never_touch)}}
            blocks["consent"] = CONSENT | protected | {"cluster": cluster, "faults": faults}
        return whole_run.run(here.inventory(blocks, guests=list(guests), **simulator), here, *words)


def groups(outcome):
    return {line.data["guest"]: line.data["group"] for line in outcome.journal if line.kind == "boot"}


def boots(outcome):
    return {row["guest"]: row["boot"] for row in outcome.verdict["come_back"]["guests"]}


def verdicts(outcome):
    return {test["id"][-7:-1]: test["verdict"] for test in outcome.verdict["tests"] if "test_restored" in test["id"]}


def restores(outcome):
    return [line.data["params"]["sid"] for line in outcome.journal if line.kind == "fault.plan"]


@pytest.mark.slow
def test_the_copies_of_a_node_start_at_once_and_the_site_is_watched_once():
    guests = [guest("vm:101"), guest("ct:102"), guest("vm:103"), guest("vm:104", "pve2")]
    outcome = restored(*guests, boots_slow_down=1.0)
    assert set(verdicts(outcome).values()) == {"accepted"}, outcome.output
    assert [group["copies"] for group in groups(outcome).values()] == [3, 3, 3, 1]
    assert boots(outcome)["vm:101"]["high"] > 25 > boots(outcome)["vm:104"]["high"]
    assert sum(line.kind == "scene" for line in outcome.journal) == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("onto", "storages", "timed"),
    [(None, ["ssd", "hdd"], ["vm:101", "vm:102"]), ("ssd", ["ssd", "ssd"], ["vm:101"])],
)
def test_a_copy_times_a_boot_only_on_its_guests_storage(onto, storages, timed):
    guests = [guest("vm:101", storage="ssd"), guest("vm:102", storage="hdd")]
    outcome = restored(*guests, onto=onto, storages={"ssd": {"type": "nfs"}, "hdd": {"type": "nfs"}})
    assert verdicts(outcome) == {"vm:101": "accepted", "vm:102": "accepted"}, outcome.output
    assert [line.data["params"]["storage"] for line in outcome.journal if line.kind == "fault.plan"] == storages
    assert [group["copies"] for group in groups(outcome).values()] == [2, 2]
    assert [sid for sid, boot in boots(outcome).items() if boot] == timed


@pytest.mark.slow
def test_a_copy_proves_the_restore_but_no_boot_of_a_guest_on_several_storages():
    together = guest("vm:101", storage="ssd", settings={"scsi1": "ssd:vm-101-disk-1,size=8G"})
    spread = guest("vm:102", storage="ssd", settings={"scsi1": "hdd:vm-102-disk-1,size=8G"})
    outcome = restored(together, spread, onto=None, storages={"ssd": {"type": "nfs"}, "hdd": {"type": "nfs"}})
    assert verdicts(outcome) == {"vm:101": "accepted", "vm:102": "accepted"}, outcome.output
    assert [sid for sid, boot in boots(outcome).items() if boot] == ["vm:101"]


@pytest.mark.slow
def test_each_kind_of_need_is_told_apart():
    outcome = restored(
        guest("ct:111", needs="vm:119"),
        guest("ct:112", needs="vm:119", gives_up=True),
        guest("ct:113", needs=["vm:120", "vm:119"], retry=20),
        guest("vm:114", needs="192.0.2.7"),
        guest("vm:115", needs="vm:121"),
        guest("vm:116", needs="vm:115"),
        guest("vm:119", also_asks=["vm:120"]),
        guest("vm:120", "pve2"),
        guest("vm:121", "pve2", ha=False),
    )
    assert set(verdicts(outcome).values()) == {"accepted"}, outcome.output
    seen = groups(outcome)
    assert {sid: (group.get("needs"), group.get("gives_up"), group.get("unmet")) for sid, group in seen.items()} == {
        "ct:111": (["vm:119"], None, None),
        "ct:112": (["vm:119"], True, None),
        "ct:113": (["vm:119", "vm:120"], None, None),
        "vm:114": (None, None, ["192.0.2.7"]),
        "vm:115": (None, None, ["vm:121"]),
        "vm:116": (["vm:115"], None, ["vm:121"]),
        "vm:119": (None, None, None),
        "vm:120": (None, None, None),
    }
    assert seen["ct:113"]["resumes"] >= 20 > seen["ct:111"]["resumes"]
    assert min(seen[sid]["waited"] for sid in ("ct:111", "ct:113")) >= 60
    assert all(boots(outcome)[sid]["high"] < 45 for sid in ("ct:111", "ct:112", "ct:113")), "the hold is no boot"
    assert "vm:121" not in restores(outcome)


@pytest.mark.slow
def test_a_name_lookup_is_no_wait_and_only_the_first_layer_is_held_for_the_rto():
    outcome = restored(
        guest("vm:101", needs="vm:105", also_asks=["vm:106"]),
        guest("vm:102", needs="vm:105", also_asks=["vm:106"], gives_up=True),
        guest("vm:103", needs=["vm:106", "vm:105"]),
        guest("vm:104", also_asks=["vm:106"]),
        guest("vm:105"),
        guest("vm:106"),
        rto="8 min",
        within="10 min",
    )
    seen = groups(outcome)
    shop, billing, portal, wiki = (seen[f"vm:10{number}"] for number in (1, 2, 3, 4))
    assert (shop["needs"], shop["also_asked"], shop["resumes"] < 10) == (["vm:105"], ["vm:106"], True), outcome.output
    assert (billing["needs"], billing["also_asked"], billing["gives_up"]) == (["vm:105"], ["vm:106"], True)
    assert (portal["needs"], wiki["also_asked"]) == (["vm:105", "vm:106"], ["vm:106"])
    assert shop["waited"] >= 290 > 120 > portal["waited"]
    forecasts = {guest.sid: guest for guest in recoveries_of(Verdict.from_json(outcome.verdict).come_back)}
    assert not forecasts["vm:103"].may_wait_longer
    lines = [line.data for line in outcome.journal if line.kind == "boot"]
    assert max(line["at"] for line in lines) - min(line["at"] for line in lines) < 2 * 290 * SECOND


@pytest.mark.slow
def test_a_copy_shows_how_it_waits_for_its_name_servers_also_if_it_then_needs_a_nas():
    names = ["vm:105", "vm:106"]

    def by_name(sid, needs, **more):
        return guest(sid, also_asks=names) | {"services": [{"port": 8080, "needs": needs, **more}]}

    outcome = restored(
        by_name("vm:101", "vm:107", name_servers=names),
        by_name("vm:102", "192.0.2.7", name_servers=names),
        by_name("vm:103", "192.0.2.7", name_servers=names, gives_up=True),
        by_name("vm:104", "192.0.2.7"),
        *(guest(sid) | {"services": [{"port": 53}]} for sid in names),
        guest("vm:107", boot_seconds=40),
        rto="4 min",
    )
    shop, waiting, giving_up, by_address = (groups(outcome)[f"vm:10{number}"] for number in (1, 2, 3, 4))
    assert (shop["needs"], shop["resumes"] < 20) == ([*names, "vm:107"], True), shop
    assert (0 < waiting["resumes"] < 20, "gives_up" in waiting) == (True, False), waiting
    assert (giving_up["gives_up"], "resumes" in giving_up) == (True, False)
    assert {"gives_up", "resumes"}.isdisjoint(by_address)
    assert [group["load"]["own"] < 30 for group in (waiting, giving_up, by_address)] == [True] * 3


@pytest.mark.slow
def test_a_name_server_of_another_node_is_not_restored_for_a_lookup():
    """Nobody would watch the copy meanwhile, so that restore would count as its time to resume."""
    outcome = restored(
        guest("vm:101", needs="vm:105", also_asks=["vm:106"]),
        guest("vm:102", needs="vm:105", also_asks=["vm:106"], gives_up=True),
        guest("vm:105"),
        guest("vm:106", "pve2"),
        rto="8 min",
        within="10 min",
    )
    shop = groups(outcome)["vm:101"]
    assert (shop["needs"], shop["also_asked"], shop["resumes"] < 10) == (["vm:105"], ["vm:106"], True)
    assert boots(outcome)["vm:102"]["high"] < 60
    assert restores(outcome).count("vm:106") == 1


@pytest.mark.slow
def test_a_guest_that_waits_for_names_and_then_gives_up_on_a_later_port_of_the_same_guest_is_found(monkeypatch):
    tries_once = GuestNeeds._try

    def wait_for_names(needs, asking, starts, service):
        if needs._finds_names(asking, service):
            tries_once(needs, asking, starts, service)
        else:
            needs._later(service.retry, asking, starts, partial(needs._try, asking, starts, service))

    monkeypatch.setattr(GuestNeeds, "_try", wait_for_names)
    binds = {"port": 443, "name_servers": ["vm:103"], "needs": "vm:103"}
    outcome = restored(
        guest("vm:101") | {"services": [binds | {"gives_up": True}]},
        guest("vm:102") | {"services": [binds]},
        guest("vm:103") | {"services": [{"port": 53}, {"port": 389, "late": 30}]},
    )
    once, again = (groups(outcome)[sid] for sid in ("vm:101", "vm:102"))
    assert (once["gives_up"], "gives_up" in again, again["resumes"] < 20) == (True, False, True), outcome.output


def test_each_copy_of_a_chain_starts_when_all_that_need_it_have_booted():
    boots = {"front": 60, "app": 4, "db": 10}
    assert staggered_starts({"app": ["db"], "front": ["app", "db"]}, boots.get) == {"front": 0, "app": 60, "db": 64}
    assert staggered_starts({"app": ["db"], "db": ["app"]}, boots.get) == {"app": 10, "db": 4}


@pytest.mark.slow
def test_the_whole_boot_of_a_waiting_vm_without_an_agent_is_slowed_by_its_group():
    slow = {"boot_seconds": 100}
    guests = guest("vm:101", needs="vm:103", agent=False, **slow), guest("vm:102", **slow), guest("vm:103", "pve2")
    outcome = restored(*guests, rto="10 min", within="10 min", boots_slow_down=1.0)
    assert 185 < boots(outcome)["vm:101"]["high"] < 230, outcome.output


@pytest.mark.slow
def test_the_pause_of_a_service_that_asks_seldom_counts_beside_one_that_asks_often():
    services = [{"port": 8080, "needs": "vm:102", "retry": 2}, {"port": 8081, "needs": "vm:103", "retry": 25}]
    outcome = restored(guest("vm:101") | {"services": services}, guest("vm:102"), guest("vm:103"))
    group = groups(outcome)["vm:101"]
    assert (group["needs"], group["resumes"] >= 25, "gives_up" in group) == (["vm:102", "vm:103"], True, False)


@pytest.mark.slow
def test_a_guest_that_gives_up_on_its_second_need_is_found_although_that_is_up_by_then():
    services = [{"port": 8080, "needs": ["vm:102", "vm:103"], "gives_up": True}]
    outcome = restored(guest("vm:101") | {"services": services}, guest("vm:102"), guest("vm:103"))
    group = groups(outcome)["vm:101"]
    assert (group["needs"], group["gives_up"]) == (["vm:102", "vm:103"], True)


@pytest.mark.slow
def test_a_slow_service_isnt_taken_for_one_that_waits():
    """It opens soon after we connect it, only because its own time is up."""
    services = [{"port": 8080, "late": 75}]
    outcome = restored(guest("vm:101", also_asks=["vm:102"]) | {"services": services}, guest("vm:102"))
    assert boots(outcome)["vm:101"]["high"] >= 85


@pytest.mark.slow
def test_a_late_port_of_a_vm_without_an_agent_counts():
    outcome = restored(guest("vm:101", agent=False) | {"services": [{"port": 8080, "late": 200}]}, within="10 min")
    boot = boots(outcome)["vm:101"]
    assert boot["services"] == {"ports": [22, 80, 8080], "compared": True, "from_network": True}
    assert (210 <= boot["high"] < 225, boot["ended"]) == (True, True)


@pytest.mark.slow
def test_copies_that_dont_fit_together_boot_in_turns_but_with_as_many_as_ha_starts():
    guests = [guest(f"vm:10{number}", memory="20 GiB", memory_used="1 GiB") for number in (1, 2, 3)]
    outcome = restored(*guests, boots_slow_down=1.0)
    assert set(verdicts(outcome).values()) == {"accepted"}, outcome.output
    assert [group["copies"] for group in groups(outcome).values()] == [3, 3, 3]
    assert restores(outcome) == ["vm:101", "vm:102", "vm:103", "vm:103", "vm:101", "vm:102"]
    assert boots(outcome)["vm:103"]["high"] > 27


@pytest.mark.slow
def test_the_company_of_a_large_copy_gets_less_memory():
    outcome = restored(*(guest(f"vm:10{number}", memory="36 GiB", memory_used="1 GiB") for number in (1, 2, 3)))
    assert set(verdicts(outcome).values()) == {"accepted"}, outcome.output
    assert [group["copies"] for group in groups(outcome).values()] == [3, 3, 3]
    plans = [line.data["params"] for line in outcome.journal if line.kind == "fault.plan"]
    assert {(plan["is_needed"], plan["memory"] == 36 * 2**30) for plan in plans} == {(False, True), (True, False)}


@pytest.mark.slow
@pytest.mark.parametrize(("restore_rto", "shared"), [("2 h", [False, True, True]), ("3 min", [False, False, False])])
def test_restores_share_the_server_only_if_their_limit_has_room_for_that(restore_rto, shared):
    outcome = restored(guest("vm:101"), guest("vm:102"), guest("vm:103"), restore_rto=restore_rto)
    assert set(verdicts(outcome).values()) == {"accepted"}, outcome.output
    assert [line.data["params"]["is_shared"] for line in outcome.journal if line.kind == "fault.plan"] == shared
    claims = [claim for test in outcome.verdict["tests"] for claim in test["claims"]]
    assert [claim["low"] == 0 for claim in claims if claim["measure"] == "restore_time"] == shared


@pytest.mark.slow
def test_needed_guests_that_dont_fit_together_join_in_turns():
    large = {"memory": "36 GiB", "memory_used": "1 GiB"}
    asking = (
        guest("vm:101", needs="vm:103"),
        guest("vm:102", needs=["vm:101", "vm:104"]),
        guest("vm:105", needs="vm:106"),
    )
    needed = guest("vm:103", "pve2"), guest("vm:104", "pve2", **large), guest("vm:106", "pve3", **large)
    outcome = restored(*asking, *needed, words=("-k", "test_restored_beside and (101 or 102 or 105)", RESTORES[-1]))
    assert set(verdicts(outcome).values()) == {"accepted"}, outcome.output
    found = {
        sid: (group.get("needs"), group.get("gives_up"), group.get("unmet")) for sid, group in groups(outcome).items()
    }
    assert found == {
        "vm:101": (["vm:103"], None, None),
        "vm:102": (["vm:101", "vm:104"], None, None),
        "vm:105": (["vm:106"], None, None),
    }
    copies = [line.data["params"] for line in outcome.journal if line.kind == "fault.plan"]
    numbers = [copy["copy"] for copy in copies]
    with_own_number = {copy["sid"] for copy in copies if numbers.count(copy["copy"]) == 1} & found.keys()
    assert with_own_number == {"vm:101", "vm:102"}
    compared = figures(gather(outcome.journal), (), ())
    for task in (RESTORE_TASK, START_TASK):  # another copy's task would raise a false alarm in a later run
        assert {figure.sample.subject for figure in compared if figure.sample.of == task} == with_own_number


@pytest.mark.slow
def test_a_vm_without_an_agent_stays_while_others_make_room_for_its_need():
    large = {"memory": "36 GiB", "memory_used": "1 GiB"}
    guests = guest("vm:101", needs="vm:103", agent=False), guest("vm:102", **large), guest("vm:103", "pve2", **large)
    outcome = restored(*guests, words=("-k", "test_restored_beside and (101 or 102)", RESTORES[-1]), within="4 min")
    assert groups(outcome)["vm:101"]["needs"] == ["vm:103"], outcome.output


@pytest.mark.slow
def test_a_need_gets_less_memory_before_a_waiting_copy_must_go():
    large = {"memory": "36 GiB", "memory_used": "1 GiB"}
    guests = guest("vm:101", needs="vm:103"), guest("vm:102", needs="vm:103", **large), guest("vm:103", "pve2", **large)
    outcome = restored(*guests, words=("-k", "test_restored_beside and (101 or 102)", RESTORES[-1]))
    assert [group.get("needs") for group in groups(outcome).values()] == [["vm:103"], ["vm:103"]], outcome.output


@pytest.mark.slow
def test_a_needed_guest_that_fits_nowhere_joins_with_less_memory():
    database = guest("vm:102", "pve2", memory="80 GiB", memory_used="1 GiB")
    words = ("-k", "test_restored_beside and 101", RESTORES[-1])
    outcome = restored(guest("vm:101", needs="vm:102"), database, words=words)
    group = groups(outcome)["vm:101"]
    assert (group["needs"], group.get("unmet"), list(groups(outcome))) == (["vm:102"], None, ["vm:101"]), outcome.output
    plans = [line.data["params"] for line in outcome.journal if line.kind == "fault.plan"]
    assert plans[-1]["memory"] < 30 * 2**30
    assert boots(outcome)["vm:102"] is None


@pytest.mark.slow
def test_a_guest_that_fits_nowhere_shows_its_need_with_half_its_memory():
    large = guest("vm:101", needs="vm:102", gives_up=True, memory="80 GiB", memory_used="1 GiB")
    outcome = restored(large, guest("vm:102", "pve2"), words=("-k", "test_restored_beside and 101", RESTORES[-1]))
    assert verdicts(outcome) == {"vm:101": "accepted"}, outcome.output
    group = groups(outcome)["vm:101"]
    assert (group["needs"], group["gives_up"], group["had_less_memory"]) == (["vm:102"], True, True)
    assert next(line.data["params"]["memory"] for line in outcome.journal if line.kind == "fault.plan") == 40 * 2**30


@pytest.mark.slow
def test_a_copy_that_fails_with_half_its_memory_rejects_nothing(tmp_path):
    (defect := tmp_path / "no_start.py").write_text(NO_START)
    large = guest("vm:101", memory="80 GiB", memory_used="1 GiB")
    outcome = restored(large, guest("vm:102"), defects=[str(defect)])
    assert verdicts(outcome) == {"vm:101": "not proven", "vm:102": "accepted"}, outcome.output
    assert "the copy didn't come up with 40.0 GiB, and its original has 80.0 GiB" in " ".join(outcome.output.split())
    assert boots(outcome)["vm:101"] is None


@pytest.mark.slow
def test_a_worker_that_gives_up_after_its_boot_is_found():
    worker = {"port": 0, "needs": "vm:102", "gives_up": True, "late": 45}
    outcome = restored(guest("vm:101") | {"services": [worker]}, guest("vm:102", boot_seconds=50))
    group = groups(outcome)["vm:101"]
    assert (group["needs"], group["gives_up"]) == (["vm:102"], True), outcome.output


@pytest.mark.slow
def test_a_copy_is_watched_for_as_long_as_a_neighbours_mount_may_take():
    worker = {"port": 0, "needs": "ct:102", "gives_up": True, "late": 45}
    outcome = restored(guest("vm:101") | {"services": [worker]}, guest("ct:102"), rto="5 min")
    group = groups(outcome)["vm:101"]
    assert (group.get("needs"), group.get("gives_up")) == (["ct:102"], True), outcome.output


@pytest.mark.slow
def test_a_needed_port_that_no_boot_has_timed_counts_until_its_client_is_back():
    names = [{"port": 53}, {"port": 53, "protocol": "udp"}]
    outcome = restored(
        guest("vm:101", needs="vm:103"),
        guest("vm:102", needs="vm:104"),
        guest("vm:103", agent=False) | {"services": [{"port": 1812, "protocol": "udp", "late": 50}]},
        guest("vm:104", agent=False) | {"services": names},
        rto="5 min",
    )
    portal, wiki = (groups(outcome)[sid]["resumes"] for sid in ("vm:101", "vm:102"))
    assert (50 <= portal < 65, wiki < 10) == (True, True), (portal, wiki)
    assert max(boot["high"] for boot in boots(outcome).values()) < 40


@pytest.mark.slow
def test_a_worker_that_asks_for_more_after_the_last_port_is_noted():
    services = [{"port": 8080, "needs": "vm:102"}, {"port": 0, "needs": ["vm:102", "vm:103"]}]
    outcome = restored(guest("vm:101") | {"services": services}, guest("vm:102"), guest("vm:103"))
    group = groups(outcome)["vm:101"]
    assert (group["needs"], group["also_asked"]) == (["vm:102"], ["vm:103"]), outcome.output


@pytest.mark.slow
def test_a_vm_without_an_agent_needs_only_the_guests_without_which_it_lacks_a_port():
    outcome = restored(
        guest("vm:101", needs="vm:104", agent=False),
        guest("vm:102", needs="vm:104", gives_up=True, agent=False),
        guest("vm:103", also_asks=["vm:104"], agent=False),
        guest("vm:104"),
        guest("vm:105", needs="vm:106", agent=False),
        guest("vm:106", needs="192.0.2.50"),
        within="4 min",
    )
    found = {sid: (group.get("needs"), group.get("gives_up")) for sid, group in groups(outcome).items()}
    assert [found[f"vm:10{number}"] for number in (1, 2, 3)] == [(["vm:104"], None), (["vm:104"], True), (None, None)]
    assert groups(outcome)["vm:103"]["also_asked"] == ["vm:104"]
    assert found["vm:105"] == (["vm:106"], None)
    assert ["resumes" in groups(outcome)[sid] for sid in ("vm:101", "vm:103")] == [True, False]
    assert boots(outcome)["vm:103"]["high"] < 30


@pytest.mark.slow
@pytest.mark.parametrize("gives_up", [False, True])
def test_a_port_that_changes_doesnt_stand_in_for_one_that_waits_or_gives_up(gives_up):
    services = [{"port": 55000, "random_port": True}, {"port": 50000, "needs": "vm:102", "gives_up": gives_up}]
    outcome = restored(guest("vm:101", agent=False) | {"services": services}, guest("vm:102"), within="4 min")
    assert groups(outcome)["vm:101"].get("gives_up", False) is gives_up


@pytest.mark.slow
def test_a_firewall_that_hides_every_port_leaves_a_boot_unseen_and_fails_nothing():
    hidden = guest("vm:101", needs="vm:102", agent=False, firewall=True)
    outcome = restored(hidden, guest("vm:102"), within="4 min")
    assert set(verdicts(outcome).values()) == {"accepted"}, outcome.output
    assert {"services", "ended"}.isdisjoint(boots(outcome)["vm:101"] or {})
    assert "needs" not in groups(outcome)["vm:101"]


@pytest.mark.slow
def test_a_vm_without_an_agent_lacks_a_port_without_a_guest_outside_ha():
    outcome = restored(
        guest("vm:101", needs="vm:104", agent=False),
        guest("vm:102", needs="vm:101"),
        guest("vm:103", also_asks=["203.0.113.80"], agent=False),
        guest("vm:104", ha=False),
        within="4 min",
    )
    unmet = {sid: group.get("unmet") for sid, group in groups(outcome).items()}
    assert unmet == {"vm:101": ["vm:104"], "vm:102": ["vm:104"], "vm:103": None}, outcome.output


@pytest.mark.slow
def test_a_restore_that_fails_rejects_only_its_own_guest(tmp_path):
    (defect := tmp_path / "rotten.py").write_text(ROTTEN)
    outcome = restored(guest("vm:101"), guest("vm:102"), guest("vm:103"), defects=[str(defect)])
    assert verdicts(outcome) == {"vm:101": "rejected", "vm:102": "accepted", "vm:103": "accepted"}, outcome.output


@pytest.mark.slow
def test_a_copy_that_cant_start_is_rejected_with_its_tasks_error(tmp_path):
    (defect := tmp_path / "no_start.py").write_text(NO_START)
    outcome = restored(guest("vm:101"), guest("vm:102"), defects=[str(defect)])
    assert verdicts(outcome) == {"vm:101": "rejected", "vm:102": "accepted"}, outcome.output
    (failed,) = (line.data for line in outcome.journal if line.kind == "expect" and line.data["outcome"] == "not_met")
    assert "no such CPU" in failed["saw"]


@pytest.mark.slow
def test_a_copy_that_has_made_room_for_production_rejects_nothing(tmp_path):
    (defect := tmp_path / "crowded.py").write_text(CROWDED)
    outcome = restored(guest("vm:101", boot_seconds=60), guest("vm:102"), defects=[str(defect)])
    assert verdicts(outcome) == {"vm:101": "not proven", "vm:102": "accepted"}, outcome.output


def test_a_released_consent_has_one_copy_at_a_time():
    outcome = restored(guest("vm:101", needs="vm:102"), guest("vm:102"), faults=["restore", "copy-network"])
    assert groups(outcome) == {"vm:101": {"copies": 1, "unmet": ["vm:102"]}, "vm:102": {"copies": 1}}, outcome.output
    assert restores(outcome) == ["vm:101", "vm:102"]


@pytest.mark.slow
def test_a_protected_guest_isnt_restored_for_a_copy_that_needs_it():
    faults = ["restore", "copy-network", "closed-network"]
    words = ("-k", "test_restored_beside and 101", "--pveha-restore-all")
    guests = guest("vm:101", needs="vm:102"), guest("vm:102", "pve2")
    outcome = restored(*guests, faults=faults, never_touch=["vm:102"], words=words)
    assert (restores(outcome), groups(outcome)["vm:101"]["unmet"]) == (["vm:101"], ["vm:102"]), outcome.output


@pytest.mark.slow
def test_a_copy_that_takes_a_lease_names_the_guest_that_gives_its_original_one(monkeypatch):
    monkeypatch.setattr(AddressOwners, "_macs_behind", lambda *_: frozenset())  # no node is in the guests' subnet
    outcome = restored(
        guest("vm:100", dhcp_server="192.0.2.1"),
        guest("vm:101", "pve3", dhcp_server="vm:110", ha=False),
        guest("vm:105", dhcp_server="vm:110", vlan=30),
        guest("vm:102", dhcp_server="vm:110", agent=False, services=[{"port": 443}]),
        guest("ct:103", dhcp_server="192.0.2.1", vlan=20),
        guest("ct:104"),
        guest("vm:110", "pve2", ha=False, agent=False),
    )
    leased_by = {sid: group.get("leased_by") for sid, group in groups(outcome).items()}
    assert leased_by == {"vm:100": None, "vm:102": ["vm:110"], "ct:103": None, "ct:104": None, "vm:105": ["vm:110"]}
