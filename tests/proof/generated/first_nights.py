"""Play a site as its owner does: ``pveha init``, the consent that the plan prints, the plan, a run, and a second night.

Init and plan reach the simulator like a real cluster, in real time. The nights would take hours there, so they run on
the copy that ``pveha simulate`` makes, with the site's true ``simulator`` block in place of the guessed one.
"""

import json
import re
from collections.abc import Iterator
from contextlib import chdir
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from ruamel.yaml import YAML

from pytest_pveha.cli import parsed
from pytest_pveha.cli.commands.run import command
from pytest_pveha.handles.sim_client.process import start
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.logbook.journal import Line, read
from tests import oracle
from tests.oracle.records import DIRTY, Command
from tests.proof.generated.healthy_site import Site
from tests.support.warm_start import Ended, run
from tests.support.whole_run import Place

REAL = "site.yml"
COPY = "site.rehearsal.yml"
PRESETS = {"quick": ("--pveha-preset", "quick"), "night": ("--pveha-scope", "covering")}
LIMIT = 4 * 3600
"""Real seconds after which a command hangs."""


@dataclass(frozen=True)
class Plan:
    """What the owner knows before the first night."""

    inventory: InventoryFile
    """The real site's, with the consent."""
    ended: Ended
    document: dict[str, Any]


@dataclass(frozen=True)
class Night:
    """One run, and what really happened in it."""

    number: int
    ended: Ended
    command: Command
    """What the oracle knows about it."""
    verdict: dict[str, Any]
    journal: list[Line]
    truth: list[dict[str, Any]]


def planned(site: Site, here: Place, preset: str) -> Plan:
    """Describe the site, add objectives and the printed consent, and plan."""
    played = here.folder / "played.yml"
    real = here.folder / REAL
    played.write_text(json.dumps(site.inventory(), indent=1))
    with pytest.MonkeyPatch.context() as patch:
        for name in ("PVEHA_RUNTIME", "PVEHA_STATE"):
            patch.setenv(name, here.environment[name])
        running = start(load(played), speed=1)
    try:
        done = _typed(here, "init", "init", *access(running.runtime), "--no-questions", "--output", REAL)
        assert done.returncode == 0, f"init: {done.output}"
        _complete(site, here)
        asking = ("plan", REAL, "--consent", "--site-reset", *_selection(site, preset))
        asked = _typed(here, "consent", *asking)
        if re.search(r"REFUSED: \S+ can't be emptied", asked.out):  # every node has a guest that can't leave
            asked = _typed(here, "consent", *asking, "--shutdowns")
        if "\nconsent:\n" in asked.out:
            real.write_text(f"{real.read_text()}\n{signed(asked.out)}\n")
        done = _typed(here, "plan", "plan", REAL, "--json", "plan.json", *_selection(site, preset))
    finally:
        running.stop()
    return Plan(load(real), done, json.loads((here.folder / "plan.json").read_text()))


def nights(site: Site, here: Place, preset: str) -> Iterator[Night]:
    """Yield the runs of two nights in a row."""
    done = _typed(here, "simulate", "simulate", REAL)
    assert done.returncode == 0, f"simulate: {done.output}"
    copy = YAML(typ="safe").load(here.folder / COPY)
    outlets = {key: value for key, value in copy["simulator"].items() if key in ("pdus", "without_pdu")}
    for number in (1, 2):
        tonight = {"seed": site.seed + number - 1, "starts_at": f"2026-01-0{1 + number}T20:00:00Z"}
        copy["simulator"] = {**site.simulator, **tonight, **outlets}
        copy |= {name: block for name, block in site.blocks.items() if name not in copy}
        (here.folder / COPY).write_text(json.dumps(copy, indent=1, default=lambda moment: moment.isoformat()))
        with chdir(here.folder):  # `pveha run` would become a new interpreter, which isn't warm
            _, _, module, *words = command(parsed(["run", COPY, *_selection(site, preset)]))
        watch = oracle.watch(here.folder)
        done = _typed(here, f"night-{number}", *words, module=module)
        assert (here.latest / "verdict.json").is_file(), f"night {number} left no verdict: {done.output}"
        watch.check(words, done.returncode, done.output)
        judged = watch.command(words, done.returncode, done.output)
        (record,) = here.folder.glob("run/*/*-rehearsal-*/truth.jsonl")
        truth = record.rename(here.folder / f"truth-{number}.jsonl").read_text().splitlines()
        verdict = json.loads((here.latest / "verdict.json").read_text())
        journal = read(here.latest / "journal.jsonl")
        yield Night(number, done, judged, verdict, journal, [json.loads(line) for line in truth])


def _selection(site: Site, preset: str) -> tuple[str, ...]:
    """Without an HA guest or a test guest no failover can be proven, but the site must be ready."""
    return PRESETS[preset] if site.kept_running or site.production != "all" else ("-m", "readiness")


def _typed(here: Place, step: str, *words: str, module: str = "pytest_pveha") -> Ended:
    """Run the command, and keep what it prints in the file of that step."""
    done = run(module, words, env=here.environment, cwd=here.folder, limit=LIMIT)
    (here.folder / f"{step}.txt").write_text(done.output)
    return done


def access(runtime: Path) -> list[str]:
    """Return the arguments with which ``pveha init`` reaches the simulated site that has this runtime folder."""
    files = {"--forwards": "forwards", "--ca-file": "ca.pem", "--token-file": "token", "--ssh-key": "id_ed25519"}
    files |= {"--known-hosts": "known_hosts", "--bmc-password-file": "bmc-password"}
    address = (runtime / "forwards").read_text().partition(" ")[0]
    return [f"https://{address}", *(f"{option}={runtime / name}" for option, name in files.items())]


def _complete(site: Site, here: Place) -> None:
    """Write into the inventory what only the owner knows. Fewer probes save CPU time."""
    inventory = YAML(typ="safe").load(here.folder / REAL)
    inventory["site"]["probes_per_second"] = 3
    if site.production == "all" or "test_guests" not in inventory:
        inventory.pop("test_guests", None)
        site.production = "all"
    inventory["production"] = site.production
    for tier in inventory["objectives"]["tiers"].values():
        tier["rto"] = f"{site.rto} min"
    for name in site.outlets:
        inventory["nodes"][name]["pdu"] = {"off": ["true"], "on": ["true"]}
    YAML().dump(inventory, here.folder / REAL)


def tells_of_lost_service(ended: Ended) -> bool:
    """Return whether a run or a heal has left the cluster dirty, because a guest lacks a service since its restart."""
    return ended.returncode == DIRTY and "Start what is missing, and make it" in " ".join(ended.output.split())


def signed(plan: str) -> str:
    """Return the consent that the plan prints, filled in and valid now."""
    consent = plan[plan.index("\nconsent:\n") + 1 :].partition("\n\n")[0]
    consent = consent.replace("  # who allows it", "Head of Operations").replace("  # the change ticket", "CHG-1")
    consent = re.sub(r"\n  window: .*# delete this line to run by day too", "", consent)
    return re.sub(r"not_before: \S+", "not_before: 2026-01-01T00:00:00Z", consent)
