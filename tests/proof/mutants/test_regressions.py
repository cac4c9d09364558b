"""Which regressions of real updates a run finds that spares production."""

import inspect
import json

import pytest

from tests.proof.mutants.regressions import REGRESSIONS, VMID, Regression
from tests.support import whole_run
from tests.support.spared_site import SPARE, crashes
from tests.support.warm_start import Ended

pytestmark = pytest.mark.usefixtures("in_process")

HOMES = {"vm:101": "pve1", "vm:102": "pve1", "vm:103": "pve2", "vm:104": "pve2", "vm:105": "pve3"}
DEFECT = """\
from runpy import run_path
from pytest_pveha.sim.defects import defect

update = defect("a regression")(run_path({!r})[{!r}].plant)
"""


def inventory(regression: Regression, homes: dict[str, str] = HOMES, **more: object) -> dict[str, object]:
    guests = [{"id": sid, "node": node} for sid, node in homes.items()]
    guests.append({"id": f"vm:{VMID}", "node": "pve1", **regression.guest})
    simulator = {"boot_seconds": 40, "shutdown_policy": "migrate", "guests": guests, "defects": ["./update.py"]}
    return {
        "site": {"name": "updated", "probes_per_second": 3},
        "cluster": {"name": "updated"},
        "nodes": {"pve1": {}, "pve2": {}, "pve3": {}},
        "guests": [{"id": guest["id"], "tier": "gold"} for guest in guests],
        "backup": {"storage": "pbs1", "restore": {"ids": [9000, 9009]}},
        "objectives": {"tiers": {"gold": {"rto": "6 min"}}, "restore_rto": "15 min", "settle": "5 min"},
        "simulator": simulator | regression.simulator | more,
        **SPARE,
        **regression.blocks,
    }


def play(here: whole_run.Place, site: dict[str, object], *options: str) -> Ended:
    (here.folder / "site.yml").write_text(json.dumps(site))
    return here.type("run", "site.yml", *options, limit=4 * 3600)


def failures(name: str, *options: str) -> str:
    """Return why a run doesn't accept the site with that regression; empty if it does. No guest may crash in it."""
    regression = REGRESSIONS[name]
    with whole_run.place() as here:
        (here.folder / "update.py").write_text(DEFECT.format(inspect.getfile(regression.plant), name))
        done = play(here, inventory(regression), *options)
        print(done.output)
        assert done.returncode in (0, 1, 6, 7)
        assert not crashes(here.truth)
        return why_rejected(here, done)


def why_rejected(here: whole_run.Place, done: Ended) -> str:
    """Return the run's failures, or its output if it has no verdict; empty if it has accepted the site."""
    if not done.returncode:
        return ""
    if not (verdict := here.latest / "verdict.json").is_file():
        return done.output
    findings = [one for test in json.loads(verdict.read_text())["tests"] for one in test["findings"]]
    return json.dumps([one for one in findings if one["level"] == "fail"])


@pytest.mark.proof
@pytest.mark.parametrize("name", REGRESSIONS)
def test_quick_run(name: str) -> None:
    said = failures(name, "--preset", "quick")
    expected = REGRESSIONS[name].finds
    assert bool(said) == bool(expected), said
    assert expected in said


@pytest.mark.night
@pytest.mark.parametrize("name", [name for name, one in REGRESSIONS.items() if not one.finds])
def test_default_night(name: str) -> None:
    """The scope is a real site's default. A simulated one has a smaller default."""
    said = failures(name, "--pveha-scope", "covering")
    expected = REGRESSIONS[name].night_finds
    assert bool(said) == bool(expected), said
    assert expected in said
