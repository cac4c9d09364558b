"""A new guest under an old number has no proof yet."""

import json

import pytest

from pytest_pveha.logbook.journal import of_kind, read
from pytest_pveha.logbook.kinds import OutlookLine
from tests.proof.mutants.test_regressions import play
from tests.support import whole_run


def site(uuid):
    guests = [
        {"id": "vm:101", "node": "pve1", "settings": {"smbios1": f"uuid={uuid}"}},
        {"id": "vm:102", "node": "pve2", "settings": {"ostype": "win11"}},
    ]
    return {
        "site": {"name": "reused", "probes_per_second": 3},
        "cluster": {"name": "reused"},
        "nodes": {"pve1": {}, "pve2": {}, "pve3": {}},
        "guests": [{"id": guest["id"], "tier": "gold"} for guest in guests],
        "backup": {"storage": "pbs1", "restore": {"ids": [9000, 9009], "budget": "1 s"}},
        "production": "all",
        "objectives": {"tiers": {"gold": {"rto": "6 min"}}, "restore_rto": "15 min"},
        "simulator": {"guests": guests},
    }


@pytest.mark.proof
@pytest.mark.usefixtures("in_process")
def test_it_is_restored_again_and_inherits_no_boot():
    """vm:101 is replaced after its turn. Otherwise vm:102 would be next, and both would have a boot."""
    seen = []
    with whole_run.place() as here:
        for uuid in ("a", "a", "b"):
            done = play(here, site(uuid), "-k", "test_restored_beside_itself")
            assert done.returncode == 0, done.output
            rows = json.loads((here.latest / "verdict.json").read_text())["restores"]["guests"]
            ((_, outlook),) = of_kind(read(here.latest / "journal.jsonl"), OutlookLine)
            seen.append(([row["guest"] for row in rows if row["here"]], [*outlook.earlier.boots]))
    assert seen == [(["vm:102"], []), (["vm:101"], ["vm:102"]), (["vm:101"], ["vm:102"])]
