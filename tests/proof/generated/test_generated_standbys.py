"""A standby's record says what its printed runbook achieves. SEEDS=FIRST-LAST or SEEDS=N names the standbys.

The runbook is followed on a fork of the site. Each guest that the record calls proven is back within its RTO there, and
no later than the record says. A guest without a flaw that is back in good time is proven.
"""

import json
import os
from dataclasses import dataclass, field
from random import Random
from typing import Any

import pytest

from pytest_pveha.terms.completeness import State
from tests.support import night_team
from tests.support.lasting_site import SITE, lasting_site
from tests.support.standby_mishaps import IMAGE, plant_dependencies, plant_flaws
from tests.support.standby_site import RELEASED_CONSENT

FIRST, _, LAST = os.environ.get("SEEDS", "1-30").partition("-")
TIERS = ("gold", "silver", "bronze")
OVERHEAD = 20
"""The most seconds that the drill's own questions add to a step."""
PATIENCE = 120
OPERATOR = {"reaction_seconds": 5, "answer_seconds": 5}
FLAWS = {"no agent": {"agent": False}, "USB key": {"settings": {"usb0": "host=1234:0001"}}, "corrupt": {}, "dead": {}}


@dataclass
class Case:
    inventory: dict[str, Any] = field(default_factory=dict)
    needs: dict[str, str] = field(default_factory=dict)
    """Application → its database."""
    flaws: dict[str, str] = field(default_factory=dict)
    rto: dict[str, int] = field(default_factory=dict)


def draw(seed: int) -> Case:
    """Return a standby. Every tenth has 40 guests."""
    chance = Random(f"standby {seed}")
    case = Case()
    nodes = [f"pve{number}" for number in range(1, chance.choice((1, 1, 2, 3)) + 1)]
    count = 40 if seed % 10 == 0 else chance.choice((2, 3, 4, 5, 7, 12))
    sids = [f"{chance.choice(('vm', 'vm', 'ct'))}:{number}" for number in chance.sample(range(100, 160), count)]
    memory = chance.choice((40, 40 * len(nodes), 40 * len(nodes))) * 1024 // count
    played = {sid: _guest(chance, sid, min(memory, 24 * 1024)) for sid in sids}
    guests = {sid: {"tier": chance.choice(TIERS)} for sid in sids}
    databases = sids[: 1 + count // 10]
    for sid in sids[len(databases) :]:
        if chance.random() < 0.35:
            case.needs[sid] = chance.choice(databases)
            played[sid].pop("vlan", None)
            if vlan := played[case.needs[sid]].get("vlan"):
                played[sid]["vlan"] = vlan
        elif sid.startswith("vm:") and chance.random() < 0.25:
            case.flaws[sid] = chance.choice(list(FLAWS))
            played[sid] |= FLAWS[case.flaws[sid]]
    standby = {"guests": guests, "left_out": ["vm:170"], "by_operator": chance.random() < 0.2}
    if count > 7 or chance.random() < 0.7:
        standby["order"] = databases

    tiers = {}
    waiting = 0
    pace = chance.choice((40, 60, 300))
    for tier in TIERS:
        members = [sid for sid in sids if guests[sid]["tier"] == tier]
        waiting += len(members)
        tiers[tier] = {"rto": f"{30 + waiting * pace} s", "rpo": "30 h"}
        case.rto |= dict.fromkeys(members, 30 + waiting * pace)

    backup = {"speed": chance.choice(("1 GiB", "4 GiB")), "age": chance.choice(("10 min", "6 h", "23 h"))}
    backup |= {"space": "4 TiB"} | chance.choice(({}, {"encrypted": True}, {"files": True}))
    if chance.random() < 0.3:
        guests[sids[0]]["storage"] = "branch"
        backup["others"] = {"branch": [sids[0]]}
    own = {"id": chance.choice((sids[-1], "vm:500")), "name": "jump-host", "ha": False, "node": nodes[-1]}
    restore = {"ids": [9000, 9099], "storage": "local-lvm", "boot_within": f"{PATIENCE} s"}
    restore["guests"] = {sid: {"command": ["pg_isready"]} for sid in case.needs}
    case.inventory = {
        "site": {"name": f"standby-{seed}"},
        "cluster": {"name": "munich"},
        "nodes": {name: {} for name in nodes},
        "backup": {"storage": "offsite", "restore": restore},
        "standby": standby,
        "objectives": {"tiers": tiers},
        "evidence": {"operator": "J. Doe"},
        "simulator": {
            "seed": seed,
            "version": chance.choice(("8.4.14", "9.1.9")),
            "backup": backup,
            "guests": [own] * chance.randint(0, 1),
            "first_site": [*played.values(), {"id": "vm:170"}],
            **({"operator": OPERATOR} if standby["by_operator"] else {}),
        },
    }
    if seed % 7 == 0:
        case.inventory["consent"] = RELEASED_CONSENT
    return case


def _guest(chance: Random, sid: str, mebibytes: int) -> dict[str, Any]:
    settings = chance.choice(({}, {}, {"startup": f"order={chance.randint(1, 3)},up=30"}))
    if sid.startswith("vm:"):
        settings |= chance.choice(({}, {}, {"ide2": f"{IMAGE},media=cdrom"}, {"ostype": "win11"}))
    return {
        "id": sid,
        "memory": f"{mebibytes} MiB",
        "boot_seconds": chance.choice((5, 10, 20, 60)),
        **chance.choice(({}, {"vlan": 20}, {"vlan": 30})),
        "settings": settings,
    }


def play(seed: int) -> None:
    case = draw(seed)
    with lasting_site(case.inventory) as site:
        site.call(plant_dependencies, case.needs)
        site.call(plant_flaws, case.flaws)
        site.type("run", SITE, limit=3600)
        site.type("acceptance", SITE)
        record = json.loads(max(site.reports.rglob("acceptance.json")).read_text())
        site.type("runbook", SITE, "--output", "runbook.md", healthy=True)
        back = site.call_in_fork(night_team.follow, (site.folder / "runbook.md").read_text())

    states = {row["id"]: row["state"] for row in record["completeness"]["requirements"]}
    rows = {row["guest"]: row for row in record["standby"]["guests"]}
    assert rows.keys() == case.rto.keys()
    people = 60 * case.inventory["standby"]["by_operator"]
    for sid, row in rows.items():
        print(sid, states[sid], case.flaws.get(sid), back.get(sid), row["rto"] and row["rto"]["high"], case.rto[sid])
        if states[sid] == State.PROVEN:
            assert sid not in case.flaws
            assert back[sid] - row["step"] <= row["rto"]["high"] <= case.rto[sid]  # the night team looks each second
        if sid in case.flaws:
            assert (states[sid] == State.FAILED) >= (case.flaws[sid] in ("corrupt", "dead"))
            continue
        database = rows[case.needs.get(sid, sid)]
        is_too_early = database["step"] > row["step"]
        is_apart = sid in case.needs and (row["alone"] or database["alone"])
        in_vain = sum(rows[other]["rto"] is None and rows[other]["step"] < row["step"] for other in case.needs)
        latest = back[sid] + people + OVERHEAD * row["step"]
        if latest < case.rto[sid]:
            assert states[sid] != State.FAILED, row
        if latest + PATIENCE * in_vain < case.rto[sid] and not (is_too_early or is_apart):
            assert states[sid] == State.PROVEN, row


@pytest.mark.slow
def test_a_small_standby() -> None:
    play(4)


@pytest.mark.night
@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_any_standby(seed: int) -> None:
    play(seed)
