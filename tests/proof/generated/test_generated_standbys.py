"""Generated healthy standbys are accepted, and their record is complete. SEEDS=FIRST-LAST or SEEDS=N names them."""

from __future__ import annotations

import json
import os
from random import Random
from typing import Any

import pytest

from pytest_pveha.terms.completeness import State
from tests.support import whole_run

FIRST, _, LAST = os.environ.get("SEEDS", "1-30").partition("-")
SITE = "standby.yml"
TIERS = {"gold": {"rto": "2 h", "rpo": "30 h"}, "silver": {"rto": "8 h", "rpo": "3 d"}}

pytestmark = pytest.mark.usefixtures("in_process")


def draw(seed: int) -> dict[str, Any]:
    """Return the inventory of a standby that has all that its guests need."""
    chance = Random(f"standby {seed}")
    nodes = [f"pve{number}" for number in range(1, chance.choice((1, 1, 2, 3)) + 1)]
    numbers = chance.sample(range(100, 130), chance.randint(1, 4))
    played = [_guest(chance, f"{chance.choice(('vm', 'vm', 'ct'))}:{number}") for number in numbers]
    guests = {one["id"]: {"tier": chance.choice(list(TIERS))} for one in played}
    backup = {"speed": chance.choice(("500 MiB", "2 GiB")), "age": chance.choice(("10 min", "6 h", "23 h"))}
    backup |= chance.choice(({}, {"encrypted": True}, {"files": True}))
    if len(guests) > 1 and chance.random() < 0.3:
        guests[played[0]["id"]]["storage"] = "branch"
        backup["others"] = {"branch": [played[0]["id"]]}
    own = [{"id": chance.choice((played[-1]["id"], "vm:500")), "name": "jump-host", "ha": False, "node": nodes[-1]}]
    commands = {one["id"]: {"command": ["true"]} for one in played if one["agent"] and chance.random() < 0.4}
    by_operator = chance.random() < 0.3
    return {
        "site": {"name": f"standby-{seed}"},
        "cluster": {"name": "munich"},
        "nodes": {name: {} for name in nodes},
        "backup": {"storage": "offsite", "restore": {"ids": [9000, 9009], "storage": "local-lvm", "guests": commands}},
        "standby": {"guests": guests, "left_out": ["vm:140"], "by_operator": by_operator},
        "objectives": {"tiers": TIERS},
        "evidence": {"operator": "J. Doe"},
        "simulator": {
            "seed": seed,
            "version": chance.choice(("8.4.14", "9.1.9")),
            "backup": backup,
            "guests": own * chance.randint(0, 1),
            "first_site": [*played, {"id": "vm:140"}],
            **({"operator": {}} if by_operator else {}),
        },
    }


def _guest(chance: Random, sid: str) -> dict[str, Any]:
    return {
        "id": sid,
        "memory": chance.choice(("512 MiB", "4 GiB", "8 GiB")),
        "agent": sid.startswith("ct:") or chance.random() < 0.8,
        "boot_seconds": chance.choice((5, 20, 90)),
        **chance.choice(({}, {"vlan": 20})),
        "settings": chance.choice(({}, {"startup": f"order={chance.randint(1, 3)},up=30"})),
    }


def play(seed: int) -> None:
    inventory = draw(seed)
    with whole_run.place() as here:
        (here.folder / SITE).write_text(json.dumps(inventory, indent=1))
        here.type("run", SITE, healthy=True)
        here.type("acceptance", SITE)
        (path,) = here.reports.rglob("acceptance.json")
        record = json.loads(path.read_text())
    unseen = {one["id"] for one in inventory["simulator"]["first_site"] if not one.get("agent", True)}
    states = {one["id"]: one["state"] for one in record["completeness"]["requirements"]}
    assert states == {
        sid: State.UNPROVABLE if sid in unseen else State.PROVEN for sid in inventory["standby"]["guests"]
    }
    for row in record["standby"]["guests"]:
        assert (row["rpo"]["verdict"], row["rto"]["verdict"]) == ("accepted", "accepted")


@pytest.mark.slow
def test_a_small_standby() -> None:
    play(1)


@pytest.mark.night
@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_any_standby(seed: int) -> None:
    play(seed)
