"""A plan says how often each guest crashes, restarts and migrates at most, whichever nodes get the roles."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.inventory import load
from pytest_pveha.logbook.kinds import GroupBoot, GuestOutlook, SharedBoot, Timed
from pytest_pveha.results.report.price import price_lines
from pytest_pveha.run.plan import PlacedGuest, PlanScene
from pytest_pveha.run.planning.possible_victims import Strikes
from pytest_pveha.run.planning.price import GUEST_BOOT, Rates, price
from pytest_pveha.run.selection.suite_test import Pin
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.roles import Fit, any_node
from pytest_pveha.scenario.target_needs import harmless_cut, no_ha_guests, other_nodes
from pytest_pveha.terms.price import DAMAGE
from pytest_pveha.terms.run_plan import Stalls
from pytest_pveha.terms.shutdown_policies import POLICIES
from tests.support.inventory_texts import CONSENT, REAL
from tests.unit.run.selection.stand_ins import planned, stand_in

SCENE = PlanScene(
    "prod1",
    ("pve1", "pve2"),
    (
        PlacedGuest("vm:101", "shop", "pve1", ha=True),
        PlacedGuest("ct:102", "wiki", "pve1", ha=True),
        PlacedGuest("vm:103", "build", "pve2", ha=False),
    ),
    connected=True,
    master="pve1",
)
NONE = (0, 0, 0)


def breaking(*breaks: str, role: str = "", needs: tuple[Any, ...] = (), fit: Any = any_node, **more: Any) -> Any:
    """A test with these faults, and its subject."""
    named = {key: more.pop(key) for key in ("node", "guest") if key in more}
    has_no_limit = more.pop("has_no_limit", False)
    declared = Declared(breaks=breaks, **more)
    test = stand_in(declared, named, needs, role=role, of_all_roles=str(breaks), has_no_limit=has_no_limit)
    test.marked = lambda word: False
    return test, planned("t", "t", declared, role=role or None, fit=fit, **named)


@pytest.fixture
def priced(tmp_path: Path) -> Any:
    def of(
        *tests: Any, policies: Any = ("conditional",), scene: PlanScene = SCENE, consent: str = "", **how: Any
    ) -> Any:
        (tmp_path / "site.yml").write_text(REAL + consent)
        strikes = Strikes(load(tmp_path / "site.yml"), scene, **how).of(tests)
        return price(strikes, Rates(scene, policies, {"pve2": 420.0}, {"vm:101": 100.0}))

    return of


def counts(priced: Any) -> list[tuple[int, ...]]:
    """Crashes, restarts and migrations of the HA VM, the HA container, the VM without HA, and all together."""
    return [cost.counts for cost in (*priced.guests, priced.total)]


@pytest.mark.parametrize(
    ("test", "expected"),
    [
        (breaking("power-cut", role="other-1"), [(1, 0, 1), (1, 1, 0), (1, 0, 0), (2, 1, 1)]),
        (breaking("power-cut", "mains-cut", "isolation", role="other-1"), [(1, 0, 1), (1, 1, 0), (1, 0, 0), (2, 1, 1)]),
        (breaking("power-cut", node="pve2"), [NONE, NONE, (1, 0, 0), (1, 0, 0)]),
        (breaking("power-cut", node="pve2", in_a_row=2), [(2, 0, 2), (2, 2, 0), (2, 0, 0), (6, 2, 2)]),
        (breaking("power-cut", has_no_limit=True), [(2, 0, 2), (2, 2, 0), (2, 0, 0), (6, 2, 2)]),
        (breaking("guest-killed", guest="vm:101", in_a_row=3), [(3, 0, 0), NONE, NONE, (3, 0, 0)]),
        (breaking("partition", site_reset=True), [(1, 0, 1), (1, 1, 0), (1, 0, 0), (3, 1, 1)]),
        (breaking(), [(1, 0, 1), (1, 1, 0), (1, 0, 0), (3, 1, 1)]),
        (breaking("partition", role="other-1", needs=(harmless_cut,)), [NONE] * 4),
        (breaking("partition", role="other-1", needs=(no_ha_guests,)), [NONE] * 4),
        (breaking("switch-loss", site_reset=True), [NONE] * 4),
        (breaking("osd-killed", "service-restarted", role="other-1"), [NONE] * 4),
        (breaking("maintenance", role="other-1"), [(0, 0, 2), (0, 2, 0), NONE, (0, 2, 2)]),
        (breaking("maintenance", "clean-reboot"), [(0, 0, 2), (0, 2, 0), (0, 1, 0), (0, 3, 2)]),
        (breaking("guest-killed", guest="vm:101"), [(1, 0, 0), NONE, NONE, (1, 0, 0)]),
        (breaking("guest-moved", guest="vm:101"), [(0, 1, 1), NONE, NONE, (0, 1, 1)]),
        (breaking("guest-moved", guest="ct:102", needs=(other_nodes,)), [NONE, (0, 2, 0), NONE, (0, 2, 0)]),
    ],
)
def test_what_a_test_costs(priced: Any, test: Any, expected: list[tuple[int, ...]]) -> None:
    assert counts(priced(test)) == expected


@pytest.mark.parametrize(
    ("kind", "policies", "vm", "container"),
    [
        ("clean-reboot", ["conditional"], (0, 1, 0), (0, 1, 0)),
        ("clean-reboot", ["failover"], (0, 1, 1), (0, 2, 0)),
        ("clean-reboot", ["migrate"], (0, 0, 2), (0, 2, 0)),
        ("clean-reboot", POLICIES, (0, 1, 2), (0, 2, 0)),
        ("clean-power-off", ["conditional"], (0, 1, 1), (0, 2, 0)),
        ("clean-power-off", ["freeze"], (0, 1, 0), (0, 1, 0)),
    ],
)
def test_the_shutdown_policy_decides(priced: Any, kind: str, policies: Any, vm: Any, container: Any) -> None:
    assert counts(priced(breaking(kind, role="other-1"), policies=policies))[:3] == [vm, container, (0, 1, 0)]


def crashes(priced: Any) -> list[int]:
    return [row[0] for row in counts(priced)]


def test_only_later_roles_of_the_same_test_are_sure_to_take_another_node(priced: Any) -> None:
    first, second, master = (breaking("power-cut", role=role) for role in ("other-1", "other-2", "crm-master"))
    assert crashes(priced(first, second)) == [1, 1, 1, 3]
    assert crashes(priced(second, first)) == [2, 2, 2, 4]
    assert crashes(priced(first, master)) == [2, 2, 2, 4]
    assert crashes(priced(first, breaking("kernel-crash", role="other-2"))) == [2, 2, 2, 4]


def test_a_node_that_lacks_what_the_test_needs_is_spared(priced: Any) -> None:
    fits = {"pve1": Fit.UNSAFE, "pve2": Fit.LACKING}
    assert crashes(priced(breaking("power-cut", role="other-1", fit=fits.get))) == [1, 1, 0, 2]


def test_what_the_consent_refuses_costs_nothing_until_a_new_one_is_asked_for(priced: Any) -> None:
    consent = CONSENT[: CONSENT.index("  faults:")] + "  faults: [power]\n  targets: [pve2]\n  bystanders: all\n"
    tests = breaking("power-cut", role="other-1"), breaking("kernel-crash", role="other-1")
    assert crashes(priced(*tests, consent=consent)) == [0, 0, 1, 1]
    assert crashes(priced(*tests, consent=consent, new_consent=True)) == [2, 2, 2, 4]
    protected = consent + "  never_touch: {guests: ['ct:102']}\n"
    assert crashes(priced(*tests, consent=protected, new_consent=True)) == [0, 0, 2, 2]


def test_a_guest_whose_node_is_unknown_may_be_on_any(priced: Any) -> None:
    scene = replace(SCENE, guests=(replace(SCENE.guests[0], node=None), *SCENE.guests[1:]))
    assert crashes(priced(breaking("power-cut", node="pve2"), scene=scene)) == [1, 0, 1, 2]


def test_a_guest_without_ha_also_waits_for_the_boot_of_its_node(priced: Any) -> None:
    """HA needs 205 s. The VM booted in 100 s before, others count 30 s, and the container restarts on its way home."""
    guests = priced(breaking("power-cut", role="other-1")).guests
    assert [guest.downtime for guest in guests] == [205 + 100, 205 + 30 + 10 + 30, 205 + 420 + 30]


def test_the_table_names_80_guests(priced: Any) -> None:
    guests = [PlacedGuest(f"vm:{100 + one}", f"server-{one}", f"pve{1 + one % 2}", ha=one < 50) for one in range(80)]
    cost = priced(breaking("power-cut", role="other-1"), scene=replace(SCENE, guests=tuple(guests)))
    *table, damage, _pauses = price_lines(cost, width=120)
    assert len(table) <= 35
    assert max(map(len, table)) <= 120
    assert all(any(f"{guest.id} {guest.name}" in line for line in table) for guest in guests)
    assert (table[-1].split()[:3], damage.startswith(DAMAGE)) == (["40", "0", "25"], True)


ON_CEPH = replace(SCENE, on_ceph=frozenset({"vm:101", "vm:103"}))


@pytest.mark.parametrize("emptied", [True, False])
def test_each_loss_of_osds_stalls_every_guest_on_ceph(priced: Any, emptied: bool) -> None:
    kinds = ("osd-killed", "clean-reboot", "power-cut", "partition", "maintenance", "service-restarted", "link-loss")
    tests = [*(breaking(kind, role="other-1") for kind in kinds), breaking("power-cut", role="other-2")]
    for test, _ in tests:
        test.pin = Pin(emptied=emptied)
    cost = priced(*tests, scene=ON_CEPH)
    assert cost.stalls == Stalls(5, 45, ("vm:101", "vm:103"))
    assert (counts(cost) == [NONE] * 4) is emptied
    assert "45 s" in " ".join(price_lines(cost))
    assert priced(*tests).stalls is None


def test_a_guest_that_is_cut_off_from_ceph_is_down_for_the_whole_test(priced: Any) -> None:
    cost = priced(breaking("ceph-network-cut", node="pve1", expected=180), scene=ON_CEPH)
    assert [guest.downtime for guest in cost.guests] == [180, 0, 0]


@pytest.mark.parametrize(("fault", "added"), [("power-cut", 92), ("clean-reboot", 0)])
def test_only_a_crash_makes_a_containers_disks_wait(priced: Any, fault: str, added: int) -> None:
    def downtimes(scene: PlanScene) -> list[int]:
        return [guest.downtime for guest in priced(breaking(fault, node="pve1"), scene=scene).guests]

    shop, wiki, build = downtimes(SCENE)
    assert downtimes(replace(SCENE, outlooks={"ct:102": GuestOutlook(late_mounts=2)})) == [shop, wiki + added, build]


def test_a_crashed_guest_is_down_until_the_guest_that_it_needs_is_back() -> None:
    boots = {
        "vm:101": Timed(group=GroupBoot(2), shared=SharedBoot(2, high=100)),
        "ct:102": Timed(group=GroupBoot(2, needs=["vm:101"], resumes=9)),
    }
    rates = Rates(SCENE, ["conditional"], {}, {}, boots)
    before, after = (one.of_site_reset(SCENE.guests[1]).downtime for one in (replace(rates, signed_boots={}), rates))
    assert after - before == 100 + 9 - GUEST_BOOT


def test_each_start_of_a_guest_costs_its_slow_start_task(priced: Any) -> None:
    def downtime(scene: PlanScene) -> int:
        return priced(breaking("maintenance", node="pve1"), scene=scene).guests[1].downtime

    assert downtime(replace(SCENE, start_seconds={"102": 70})) == downtime(SCENE) + 2 * 67
