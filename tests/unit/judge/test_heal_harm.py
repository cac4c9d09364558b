"""The moves, restarts and outages of the heal that seals a crashed run are counted, each once."""

from dataclasses import replace

import pytest

from pytest_pveha.judge.heal_harm import HealHarm, harm_by_heals
from tests.support.journal_builder import Entry, S, chained, run_open, seen

VM = "vm:101"
CT = "ct:103"


def change(what: str, sid: str, state: str = "open") -> Entry:
    params = {"home": "pve1", "target": "pve2"}
    return Entry("change", {"change": f"{what} {sid}", "guest": sid, "state": state, "params": params}, None)


def runs_on(sid: str, node: str) -> Entry:
    return seen(f"runs/{sid}@{node}", None, "running", 0, 1)


def service(sid: str, *places: str) -> list[Entry]:
    return [seen(f"service/{sid}", None, place, 0, 1) for place in places]


def harm(sid: str, by_run: list[Entry], by_heal: list[Entry]) -> HealHarm:
    closing = Entry("run.close", {"exit_reason": "crashed", "not_run": []}, None)
    healed = [replace(one, data={**one.data, "by": "pveha heal"}) for one in (*by_heal, closing)]
    return harm_by_heals(chained([run_open(), *by_run, *healed])).get(sid, HealHarm())


AWAY = change("moved", VM)
HOME = change("moved", VM, "undone")


@pytest.mark.parametrize(
    ("by_run", "by_heal", "counts"),
    [
        pytest.param([AWAY, runs_on(VM, "pve2")], [HOME], (0, 1), id="brought home without HA"),
        pytest.param([AWAY, runs_on(VM, "pve1")], [HOME], (0, 0), id="it never left"),
        pytest.param([AWAY, runs_on(VM, "pve1")], [*service(VM, "started@pve2"), HOME], (0, 2), id="it was leaving"),
        pytest.param(
            [AWAY, runs_on(VM, "pve1")],
            [*service(VM, "migrate@pve2", "started@pve1"), HOME],
            (0, 0),
            id="it had just come home",
        ),
        pytest.param([AWAY, runs_on(VM, "pve2")], [change("stopped", VM), HOME], (1, 0), id="shut down to move"),
        pytest.param([change("stopped", VM)], [change("stopped", VM)], (0, 0), id="the run had stopped it"),
        pytest.param([runs_on(VM, "pve1")], service(VM, "fence@pve1", "started@pve2"), (0, 0), id="HA's recovery"),
        pytest.param([runs_on(VM, "pve1")], service(VM, "started@pve2", "started@pve1"), (0, 1), id="HA's failback"),
        pytest.param(
            [runs_on(VM, "pve1")],
            service(VM, "started@pve1", "started@pve2", "started@pve1"),
            (0, 1),
            id="a recovery between two looks",
        ),
        pytest.param([], service(VM, "stopped@pve2", "stopped@pve1"), (0, 0), id="it is off"),
    ],
)
def test_restarts_and_migrations(by_run: list[Entry], by_heal: list[Entry], counts: tuple[int, int]) -> None:
    found = harm(VM, by_run, by_heal)
    assert (found.restarts, found.migrations) == counts


def test_a_containers_move_is_a_restart_of_unknown_length_unless_it_was_watched() -> None:
    moves = service(CT, "started@pve2", "started@pve1")
    unwatched = harm(CT, [], moves)
    assert (unwatched.restarts, unwatched.migrations, unwatched.silences[0][1:]) == (1, 0, (0, None))
    looks = [seen(f"responds/{CT}", "yes", "no", 10, 12), seen(f"responds/{CT}", "no", "yes", 80, 82)]
    assert [silence[1:] for silence in harm(CT, [], [*moves, *looks]).silences] == [(68 * S, 72 * S)]
