"""Whether an update renews the record, and which tests each node gets then."""

from dataclasses import dataclass, field
from types import SimpleNamespace

import pytest

from pytest_pveha.cli import parsed
from pytest_pveha.cli.commands.update import _renews_record
from pytest_pveha.run.selection.covering import EVENT, WATCHDOG
from pytest_pveha.run.selection.suite_files import SUITES
from pytest_pveha.run.update import renewal
from pytest_pveha.run.update.request import UpdateRequest
from pytest_pveha.run.update.turns import Turns
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.terms.updates import STEPS, RecordNeeds

NODES = ("pve1", "pve2", "pve3")
ALIKE = RecordNeeds(stands_for={"pve3": frozenset(NODES)})


@pytest.mark.parametrize(
    ("purpose", "options", "has_record", "renews"),
    [
        ("update-and-acceptance", [], True, True),
        ("update-and-acceptance", ["--fence", "none"], True, False),
        ("update", [], True, False),
        ("update", ["--plan"], True, False),
        ("update", ["--consent"], True, True),
        ("update", ["--consent"], False, False),
    ],
)
def test_only_a_consent_that_names_it_lets_an_update_renew_the_record(tmp_path, purpose, options, has_record, renews):
    if has_record:
        (tmp_path / "shop/acceptance/20260102T080000Z").mkdir(parents=True)
        (tmp_path / "shop/acceptance/20260102T080000Z/MANIFEST").touch()
    inventory = SimpleNamespace(name="shop", model=SimpleNamespace(consent=SimpleNamespace(purpose=purpose)))
    assert _renews_record(parsed(["update", "site.yml", f"--reports={tmp_path}", *options]), inventory) == renews


@dataclass(eq=False)
class Fake:
    name: str
    place: str
    role: str = ""
    params: dict = field(default_factory=dict)
    fixtures: tuple = ()
    guest: str = ""
    barred: tuple = ()

    def __post_init__(self):
        self.item = SimpleNamespace(path=SUITES / self.place.partition("::")[0])
        self.footprint = SimpleNamespace(
            hits_a_node=bool(self.role or "node" in self.params),
            node=self.params.get("node", ""),
            guest=self.guest,
            risk=Risk.RESTORE if self.guest else Risk.NODE,
            families=(self.name,),
        )

    def barred_from(self, node):
        return node in self.barred


def arranged(needs=ALIKE, turns=None, without_reset=()):
    """Return the names of the tests by node, the restored guests, and the faults that are left for later."""
    others = ("other-1", "other-2")
    watchdog = f"nodes/test_watchdog.py::{WATCHDOG}"
    tests = [
        *(Fake("restore", "backup/test_restore.py", guest=sid) for sid in ("vm:101", "vm:102")),
        *(Fake("update", STEPS, params={"node": node}) for node in NODES),
        Fake("reboot", "nodes/test_clean_reboot.py", "other-1"),
        *(Fake("reset", watchdog, role, {"daemon": "watchdog-mux"}, barred=without_reset) for role in others),
        *(Fake(f"cut {role}", "nodes/test_power_loss.py", role, fixtures=(EVENT,)) for role in (*others, "crm-master")),
    ]
    chosen = renewal.arrange(tests, turns or Turns(NODES), UpdateRequest(), needs)
    by_node = {node: [test.name for test, its_node in chosen.on_nodes.items() if its_node == node] for node in NODES}
    return SimpleNamespace(**by_node, restored=[test.guest for test in chosen.afterwards], later=chosen.later_faults)


def test_the_first_node_is_reset_and_the_last_gets_the_classic_tests():
    tests = arranged()
    assert (tests.pve1, tests.pve2) == (["update", "reset"], ["update"])
    assert tests.pve3 == ["update", "reboot", "cut crm-master"]


def test_a_node_for_which_the_last_cannot_stand_is_reset_or_else_cut():
    assert arranged(RecordNeeds()).pve2 == ["update", "reset"]
    assert arranged(RecordNeeds(), without_reset=("pve2",)).pve2 == ["update", "cut other-2"]


def test_the_needed_guests_are_restored_and_at_least_one():
    assert arranged().restored == ["vm:101"]
    assert arranged(RecordNeeds(restores=frozenset({"vm:102"}))).restored == ["vm:102"]


def test_no_classic_test_runs_while_a_node_still_has_the_old_software():
    tests = arranged(turns=Turns(("pve3",), later=("pve1", "pve2")))
    assert (tests.pve3, tests.restored) == (["update", "reset"], [])
    assert tests.later >= {"reboot", "restore"}
