"""The project's figures, with the machine's load beside them.

python benchmarks/figures.py [--seeds 20] [--guests 300] [--few-guests 30] [--months 12] [--only PART...]
"""

import argparse
import json
import os
import random
import resource
import shutil
import statistics
import subprocess
import sys
import tarfile
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import permutations
from math import inf
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
for folder in (ROOT, ROOT / "tests" / "daemons"):
    sys.path.insert(0, str(folder))

import measured as on_a_clock  # noqa: E402
from measured import Outcome, Told  # noqa: E402

from benchmarks import large, presets, years  # noqa: E402
from pytest_pveha.base import garbage  # noqa: E402
from pytest_pveha.results.comparison.yardstick import Yardstick  # noqa: E402
from pytest_pveha.results.history import HistoryEntry, read_runs  # noqa: E402
from pytest_pveha.results.history.folder import read_folder, stamp  # noqa: E402
from pytest_pveha.results.history.store import HistoryStore  # noqa: E402
from pytest_pveha.terms.site_size import MOST_GUESTS, MOST_NODES  # noqa: E402
from tests import oracle  # noqa: E402
from tests.oracle.claims import Claim, measured  # noqa: E402
from tests.simulated.cli.incident import incident_kit  # noqa: E402
from tests.simulated.observe.test_fence_path_time import large as large_site  # noqa: E402
from tests.support import large_sites, request_budget, whole_run  # noqa: E402
from tests.support.ceph_kit import CephSite  # noqa: E402
from tests.support.ha_kit import Site, guest  # noqa: E402
from tests.support.truth_of import running  # noqa: E402
from tests.support.warm_start import COLD, run_pytest  # noqa: E402

PARTS = (
    "demo",
    "night",
    "stretched",
    "world",
    "incident",
    "truth",
    "load",
    "history",
    "record",
    "verify",
    "sites",
    "paths",
    "clock",
    "ceph",
    "requests",
    "budget",
    "window",
    "transcript",
    "reading",
    "largest",
    "plan",
    "hours",
    "growth",
    "acceptance",
    "year",
)
LAST_RELEASE = "28d8127e"
EARLIER = 1000
RECORDED = 200
SITES = 50
WEEKS = 13
LARGE_JOURNAL = 377
"""The megabytes of the journal of an acceptance with 16 nodes and 300 guests."""
SHORT = ROOT / "tests" / "support" / "short_suite.py"
REFERENCE = {"other-1": (120, 155, "127–147 s"), "crm-master": (175, 205, "177 s")}
"""Role → the range the simulated site must stay in (s), and what a PVE 9.1.9 control plane of that shape measured."""


RELEASED = {"API requests": 1098, "SSH commands": 248}
"""What a run of one power loss on three nodes sent to its site at commit 24db915."""


def say(text: str = "") -> None:
    """One line, with the load average at this moment."""
    load = " ".join(f"{each:.2f}" for each in os.getloadavg())
    print(f"[load {load}, {os.cpu_count()} cores] {text}", flush=True)


def spread(values: Sequence[float]) -> str:
    """Lowest, middle and highest of the values."""
    return f"{min(values):.1f} to {max(values):.1f} s, median {statistics.median(values):.1f} s (n = {len(values)})"


def demo() -> bool:
    """Wall time of ``pveha demo`` in an empty folder."""
    with whole_run.place() as here:
        command = [sys.executable, "-m", "pytest_pveha", "demo"]
        environment = here.environment | COLD
        begin = time.monotonic()
        ended = subprocess.run(command, cwd=here.folder, env=environment, stdout=subprocess.DEVNULL, check=False)
        wall = time.monotonic() - begin
    say(f"pveha demo: {wall:.1f} s of wall time (goal: at most 75); exit code {ended.returncode}")
    return wall <= 75 and ended.returncode == 0


def night() -> bool:
    """Wall time of a night against the simulated time it plays; and once more with ten probes a second."""
    written = (ROOT / "inventories" / "sim-hyperconverged.yml").read_text()
    assert "probes_per_second: 4" in written
    good = True
    for per_second, goal in ((4, "goal: under 180"), (10, "no goal")):
        with whole_run.place() as here:
            inventory = here.folder / "sim-hyperconverged.yml"
            inventory.write_text(written.replace("probes_per_second: 4", f"probes_per_second: {per_second}"))
            begin = time.monotonic()
            outcome = whole_run.run(inventory, here)
            wall = time.monotonic() - begin
        minutes = (outcome.journal[-1].mono - outcome.journal[0].mono) / 60e9
        say(
            f"night, {per_second} probes a second: {wall:.1f} s of wall time ({goal}) for {minutes:.1f} simulated "
            f"minutes (goal: at least 30), x{minutes * 60 / wall:.0f}; exit code {outcome.exit_code}, "
            f"{outcome.verdict['verdict']}"
        )
        added = outcome.verdict["time"]["tool_added_percent"]
        say(f"the tool added {added} % to the time the site needed and the tests watched (goal: at most 5)")
        good &= (wall < 180 or per_second == 10) and minutes >= 30 and outcome.exit_code == 0 and added <= 5
    return good


def stretched() -> bool:
    """Wall time of the same job on a site in two rooms."""
    with whole_run.place() as here:
        inventory = here.folder / "sim-stretched.yml"
        inventory.write_text((ROOT / "inventories" / inventory.name).read_text())
        begin = time.monotonic()
        outcome = whole_run.run(inventory, here)
        wall = time.monotonic() - begin
    hours = (outcome.journal[-1].mono - outcome.journal[0].mono) / 3600e9
    say(f"stretched: {wall:.1f} s of wall time (goal: under 120) for {hours:.1f} simulated hours")
    return wall < 120 and outcome.exit_code == 0


def truth(seeds: int) -> bool:
    """How often the truth lies within the reported bounds, and how long recoveries take against the reference."""
    claims: list[Claim] = []
    healthy: list[HistoryEntry] = []
    times: dict[str, list[float]] = {role: [] for role in REFERENCE}
    good = True
    for seed in range(1, seeds + 1):
        with whole_run.place() as here:
            inventory = here.inventory(seed=seed, boot_seconds=40)
            watch = oracle.watch(here.folder)
            outcome = whole_run.run(inventory, here, suites=SHORT)
            claims += measured(watch.command([str(inventory)], outcome.exit_code, outcome.output))
            healthy.append(read_folder(outcome.folder))
        for role in REFERENCE:
            times[role].append(running(outcome, role))
    missed = [each for each in claims if not each.is_true or each.high == inf]
    widths = [each.high - each.low for each in claims if each.high < inf]
    say(f"truth: {len(claims) - len(missed)} of {len(claims)} reported durations contain it, over {seeds} seeds")
    say(f"width of the stated bounds: {spread(widths)}")
    for each in missed:
        say(f"  MISSED: {each}")
    for role, (low, high, real) in REFERENCE.items():
        inside = all(low <= each <= high for each in times[role])
        good = good and inside
        say(
            f"cut to guest process running, {role}: {spread(times[role])}; must lie in {low}–{high} s: "
            f"{'yes' if inside else 'NO'} (a real control plane: {real})"
        )
    return good and not missed and flagged(healthy)


def flagged(runs: Sequence[HistoryEntry]) -> bool:
    """How many of 100 comparisons between healthy runs call something worse, or to be watched."""
    pairs = list(permutations(runs, 2))
    chosen = random.Random(1).sample(pairs, min(100, len(pairs)))
    rows = [row for old, new in chosen for row in Yardstick.of([old]).add(new) if row.state in ("worse", "watch")]
    say(f"{len(chosen)} comparisons between {len(runs)} healthy runs raise {len(rows)} flags (goal: at most 2)")
    for row in rows:
        say(f"  {row.state}: {row.now.sample} instead of {row.before and row.before.sample}")
    return len(rows) <= 2


def history() -> bool:
    """How much later the first test starts with 1,000 earlier runs than with none."""
    power_loss = ROOT / "suites" / "nodes" / "test_power_loss.py"
    with whole_run.place() as here:
        inventory = here.inventory()
        words = ("-p", "pytest_pveha.plugin", "--pveha-plan", "--pveha-no-connect")
        line = whole_run.command(inventory, here, *words, suites=power_loss)
        nowhere = [*line, f"--pveha-reports={here.folder / 'no-runs'}"]
        run = whole_run.run(inventory, here, "-k", "other-1", suites=power_loss).folder
        begin = time.monotonic()
        entry = read_folder(run)
        reading = time.monotonic() - begin
        names = [f"20260102T{number:06d}Z-{entry.past.run}" for number in range(EARLIER - 1)]
        for name in names:
            shutil.copytree(run, run.with_name(name), copy_function=os.link)
        HistoryStore(run.parent).save(
            {name: (stamp(run.with_name(name)), replace(entry, folder=name)) for name in names}
        )
        timed(line, here)  # reads the run itself again, because its files got more names
        taken = [(timed(nowhere, here), timed(line, here)) for _ in range(5)]  # in turns: the load changes
        without, with_all = (min(column) for column in zip(*taken, strict=True))
        known = len(read_runs(run.parent).entries)
    say(f"history: with {known} earlier runs the first test starts {with_all - without:.2f} s later (goal: at most 2)")
    say(f"history: without the store, each of them takes {reading:.2f} s to read")
    return with_all - without <= 2 and known == EARLIER


def record() -> bool:
    """CPU time of ``pveha acceptance`` with 200 stored runs. They are copies of a released quick run, two a day."""
    with whole_run.place() as here:
        with tarfile.open(ROOT / "tests" / "released" / "cd5e6294" / "run.tar.xz") as archive:
            archive.extraction_filter = getattr(tarfile, "data_filter", None)
            archive.extractall(here.folder)
        (run,) = here.folder.glob("reports/office/2*")
        entry = read_folder(run)
        site = here.folder / "many" / "office"
        for number in range(RECORDED):
            began = datetime.now(UTC) - timedelta(hours=12 * number)
            shutil.copytree(run, site / f"{began:%Y%m%dT%H%M%SZ}-{entry.past.run}", copy_function=os.link)
        copies = list(site.iterdir())
        HistoryStore(site).save({copy.name: (stamp(copy), replace(entry, folder=copy.name)) for copy in copies})
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", here.folder / "key"], check=True)
        words = [sys.executable, "-m", "pytest_pveha", "acceptance", "site.yml", "--reports=many", "--no-connect"]
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        subprocess.run(words, cwd=here.folder, env=cold(here), stdout=subprocess.DEVNULL, check=False)  # incomplete
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        (written,) = site.glob("acceptance/*/acceptance.json")
        counted = len(json.loads(written.read_bytes())["runs"])
    seconds = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    say(f"record: {seconds:.1f} CPU seconds for {counted} stored runs (goal: at most 10)")
    return seconds <= 10 and counted == RECORDED


def verify() -> bool:
    """Wall time of ``pveha verify`` for a quarter's weekly runs. They are copies of a released acceptance."""
    with whole_run.place() as here:
        with tarfile.open(ROOT / "tests" / "released" / "2cbc4469" / "run.tar.xz") as archive:
            archive.extraction_filter = getattr(tarfile, "data_filter", None)
            archive.extractall(here.folder)
        (run,) = here.folder.glob("reports/office/2*")
        megabytes = (run / "journal.jsonl").stat().st_size / 1e6
        site = here.folder / "many" / "office"
        with garbage.paused():  # once only, because a process checks the same journal's chain only once
            begin = time.process_time()
            entry = read_folder(run)
            per_megabyte = (time.process_time() - begin) / megabytes
        for week in range(WEEKS):
            began = datetime.now(UTC) - timedelta(weeks=week)
            shutil.copytree(run, site / f"{began:%Y%m%dT%H%M%SZ}-{entry.past.run}", copy_function=os.link)
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", here.folder / "key"], check=True)
        words = [sys.executable, "-m", "pytest_pveha", "acceptance", "site.yml", "--reports=many", "--no-connect"]
        subprocess.run(words, cwd=here.folder, env=cold(here), stdout=subprocess.DEVNULL, check=False)
        (written,) = site.glob("acceptance/*/acceptance.json")
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        wall = large.seconds_to_verify(written)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
    cpu = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    say(
        f"verify, {WEEKS} runs on 3 nodes with {WEEKS * megabytes:.0f} MB of journals: {wall:.1f} s (goal: under 30), "
        f"with {cpu:.1f} s of CPU. Judging takes {per_megabyte:.2f} CPU seconds for each MB, which would be "
        f"{per_megabyte * LARGE_JOURNAL:.0f} s for the {LARGE_JOURNAL} MB of 16 nodes and 300 guests"
    )
    return wall < 30


def sites() -> bool:
    """Wall time of ``pveha readiness`` for 50 simulated clusters of three nodes."""
    written = whole_run.TEMPLATE.read_text()
    with whole_run.place() as here:
        folder = here.folder / "sites"
        folder.mkdir()
        for number in range(SITES):
            (folder / f"{number}.yml").write_text(written.replace("name: sim-3node", f"name: site-{number}", 1))
        words = [sys.executable, "-m", "pytest_pveha", "readiness", str(folder), f"--reports={here.reports}"]
        begin = time.monotonic()
        done = subprocess.run(words, cwd=ROOT, env=cold(here), capture_output=True, text=True, check=False)
        wall = time.monotonic() - begin
    say(f"readiness in {wall:.0f} s (goal: under 180); exit code {done.returncode}, {done.stdout.splitlines()[-1]}")
    # the inventory names no runbook, interval or switch of the BMCs, so three checks of each site are not proven
    return wall < 180 and done.stdout.splitlines()[-1] == f"{SITES} clusters: {SITES} not proven"


def paths() -> bool:
    """Fence paths of a site of 32 nodes, two BMCs dead, against asking one after the other."""
    with whole_run.place() as here:
        os.environ.update(PVEHA_STATE=str(here.state), PVEHA_RUNTIME=str(here.folder / "run"))
        begin = time.monotonic()
        took, asked = large_site(here)
        wall = time.monotonic() - begin
    alone = sum(path["after"] - path["before"] for path in asked) / 1e9
    say(
        f"fence paths: {len(asked)} in {took:.1f} s of site time, {alone:.1f} s one after the other: a part of "
        f"{took / alone:.3f} (goal: at most 0.1); {wall:.1f} s of wall time"
    )
    return took <= alone / 10


def world() -> bool:
    """A node loss of a large site, in the pure world alone: 32 nodes and 1,000 guests, until all runs again."""
    import resource

    guests = [guest(1000 + number, f"pve{1 + number % 32}", memory_bytes=1 << 30) for number in range(1000)]
    begin = time.monotonic()
    site = Site(*guests, nodes=32)
    made = time.monotonic() - begin
    victim = site.slaves()[0]
    lost = [one.vmid for one in site.world.guests.values() if victim in one.processes]
    begin = time.monotonic()
    cut = site.cut(victim)
    site.play(60)
    while any(victim in site.running(vmid) or not site.running(vmid) for vmid in lost) and site.now < cut + 3600:
        site.play(10)
    took = time.monotonic() - begin
    again = all(len(site.running(vmid)) == 1 for vmid in lost)
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 2**20
    say(
        f"world: 32 nodes, 1,000 guests, made in {made:.1f} s; the loss of {victim} ({len(lost)} guests) plays through "
        f"in {took:.1f} s (goal: under 10), {site.now - cut:.0f} s of the site, {memory:.2f} GiB (goal: under 1); "
        f"all run again: {'yes' if again else 'NO'}"
    )
    return took < 10 and memory < 1 and again


def ceph() -> bool:
    """The loss of an OSD of a large Ceph, in the pure world alone: down, out, rebuilt, and asked about all the time."""
    begin = time.monotonic()
    site = CephSite(nodes=30, ceph={"osds_per_node": 10, "pgs": 4096})
    made = time.monotonic() - begin
    begin = time.monotonic()
    site.systemctl(7, "kill", "STOP")
    while site.ceph.osds[7].is_in or not site.clean():
        site.play(5)
        site.health()
        if site.now > 6 * 3600:
            break
    took = time.monotonic() - begin
    say(
        f"ceph: 300 OSDs and 4,096 placement groups made in {made:.1f} s; the loss of one OSD plays through in "
        f"{took:.1f} s (goal: under 10), {site.now / 60:.0f} min of the site until all is clean: "
        f"{'yes' if site.clean() else 'NO'}"
    )
    return took < 10 and site.clean()


def load() -> bool:
    """What the plugin costs a pytest run that has nothing to do with it."""
    with whole_run.place() as here:
        (here.folder / "test_other.py").write_text("def test_other():\n    assert True\n")
        (here.folder / "pytest.ini").write_text("[pytest]\n")
        bare = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_other.py"]
        ours = [*bare, "-p", "pytest_pveha.plugin"]
        begin = {"without": bare, "with": ours}
        taken: dict[str, list[float]] = {name: [] for name in begin}
        for _ in range(15):  # in turns: a machine that gets busier slows both
            for name, words in begin.items():
                taken[name].append(timed(words, here))
    without, with_it = (min(taken[name]) for name in ("without", "with"))
    say(
        f"pytest start to end, best of 15: {1000 * without:.0f} ms without the plugin, {1000 * with_it:.0f} ms with: "
        f"{1000 * (with_it - without):+.0f} ms (goal: under 30), ratio {with_it / without:.3f}"
    )
    imports = [imported() for _ in range(9)]
    say(f"import of pytest_pveha.plugin after pytest, best of 9: {1000 * min(imports):.1f} ms")
    return with_it - without < 0.030


def requests() -> bool:
    """How many requests a run of one power loss sends to its site, against the first release."""
    power_loss = ROOT / "suites" / "nodes" / "test_power_loss.py"
    with whole_run.place() as here:
        counts = here.folder / "counted.json"
        words = whole_run.command(
            here.inventory(), here, "-k", "other-1", "-p", "benchmarks.counted", suites=power_loss
        )
        alone = {**here.environment, "PVEHA_COUNTED": str(counts)}
        subprocess.run(words, cwd=ROOT, env=alone, check=True, stdout=subprocess.DEVNULL)
        counted = json.loads(counts.read_text())
    for kind, before in RELEASED.items():
        now = counted[kind]
        times = f"x{now / before:.2f} of the {before} at 24db915"
        say(f"one power loss on three nodes: {now} {kind}, {times} (goal: at most 2)")
    return all(counted[kind] <= 2 * before for kind, before in RELEASED.items())


def budget() -> bool:
    """What the quick run of the demo's site sends, by kind."""
    counts = request_budget.of_the_quick_run()
    for kind, count in counts.items():
        say(f"the demo's quick run: {count} {kind} (goal: at most {request_budget.MOST[kind]})")
    return all(count <= request_budget.MOST[kind] for kind, count in counts.items())


def window() -> bool:
    """Compare the preset acceptance with one quick run for each node, without restores."""
    quick = presets.played("quick", 3, nodes=3, guests=30)
    whole = presets.played("acceptance", 1, nodes=3, guests=30)
    share = whole.seconds / quick.seconds
    moved_more = whole.moves - quick.moves
    say(
        f"window, 3 nodes and 30 guests: {whole.seconds / 60:.0f} simulated minutes, {share:.2f} of the "
        f"{quick.seconds / 60:.0f} of three quick runs (goal: at most 0.65); {whole.moves.total()} moves, and "
        f"{len(moved_more)} guests move more often (goal: none)"
    )
    least, most = presets.planned("acceptance", nodes=16, guests=300)
    _, most_of_quick = presets.planned("quick", nodes=16, guests=300)
    say(
        f"window, 16 nodes and 300 guests, by the plan's estimate: {least / 3600:.1f} to {most / 3600:.1f} hours, "
        f"{most / (16 * most_of_quick):.2f} of 16 quick runs (no goal)"
    )
    return share <= 0.65 and not moved_more


def transcript() -> bool:
    """CPU time and disk space that the list of changes adds to the quick run of the demo's site."""
    with whole_run.place() as here:
        inventory = here.folder / "sim-demo.yml"
        result = here.folder / "cost.json"
        inventory.write_text((ROOT / "inventories" / inventory.name).read_text())
        words = whole_run.typed(inventory, here, "--pveha-preset=quick", "-p", "benchmarks.transcript_cost")
        done = run_pytest(words, env={**cold(here), "PVEHA_COST": str(result)}, cwd=ROOT, limit=1800)
        assert done.returncode == 0, done.output
        cost = json.loads(result.read_text())
        size = (here.latest / "changes.log").stat().st_size
    percent = 100 * cost["transcript"] / (cost["run"] - cost["transcript"])
    say(
        f"the transcript takes {cost['transcript']:.2f} s of the quick run's {cost['run']:.1f} s of CPU time, so it "
        f"adds {percent:.1f} % (goal: under 5); changes.log has {size / 1000:.0f} kB (goal: under 1,000)"
    )
    return percent < 5 and size < 1_000_000


def reading(nodes: int, guests: int, goal: float | None, *only: str) -> bool:
    """Requests and time of the commands that read a whole site, if each request takes 40 ms.

    The time is the simulated time from the first request to the last answer, plus all CPU time of our own process. On a
    real site the two overlap in part. Logins, BMCs and the nodes' own work for a command take no time here.
    """
    good = True
    most = large_sites.allowed(nodes, guests)
    for command in only or ("check", "readiness", "assess"):
        with whole_run.place() as here:
            cost = large_sites.cost(command, large_sites.inventory(here, nodes, guests), here, latency=0.04, cold=True)
        took = cost.waited + cost.cpu
        say(
            f"{command}, {nodes} nodes and {guests:,} guests: {cost.requests:,} requests (goal: at most {most:,}); "
            f"{cost.waited:.1f} s of waiting and {cost.cpu:.1f} s of CPU, {took:.1f} s "
            f"({f'goal: under {goal}' if goal else 'no goal'}); exit code {cost.exit_code}"
        )
        good &= cost.exit_code == 0 and cost.requests <= most and (goal is None or took < goal)
    return good


def plan() -> bool:
    """CPU time of the plan for an acceptance of the largest supported site, with a restore of each guest."""
    cost = large.of_plan(MOST_NODES, MOST_GUESTS)
    own = cost.cpu - cost.cpu_for_the_clock
    say(
        f"plan, {MOST_NODES} nodes and {MOST_GUESTS:,} guests: {own:.1f} s of CPU (goal: under 30), and "
        f"{cost.cpu_for_the_clock:.1f} s more to talk to the simulator's clock; {cost.requests:,} requests and "
        f"{cost.tests:,} tests; exit code {cost.exit_code}"
    )
    return own < 30 and cost.exit_code == 0


def played(nodes: int, guests: int, commit: str | None = None) -> large.RunCost:
    """Play a whole acceptance with a restore of each guest, today or at that commit, and print what it costs."""
    cost = large.of_released_run(commit, nodes, guests) if commit else large.of_run(nodes, guests)
    say(
        f"{commit or 'today'}, {nodes} nodes and {guests} guests: {cost.hours * 60:.0f} simulated minutes in "
        f"{cost.cpu:.0f} s of CPU and {cost.megabytes:.0f} MB, including the simulator; a journal of "
        f"{cost.journal_megabytes:.1f} MB, verified in {cost.verify_seconds:.1f} s; exit code {cost.exit_code}; the "
        f"record is complete: {'yes' if cost.is_complete else 'NO'}"
    )
    return cost


def against_release(nodes: int, guests: int, goal: float) -> bool:
    """Simulated time of an acceptance, against the last release."""
    before = played(nodes, guests, LAST_RELEASE)
    now = played(nodes, guests)
    share = now.hours / before.hours
    say(f"hours, {nodes} nodes and {guests} guests: {share:.2f} of the time at {LAST_RELEASE} (goal: at most {goal})")
    return now.has_passed and share <= goal


def growth(guests: int) -> bool:
    """How journal and CPU time of an acceptance on three nodes grow with three times the guests."""
    for commit in (LAST_RELEASE, None):
        few = played(3, guests, commit)
        many = played(3, 3 * guests, commit)
        journal = many.journal_megabytes / few.journal_megabytes
        cpu = many.cpu / few.cpu
        say(
            f"growth, {commit or 'today'}, from {guests} to {3 * guests} guests: {journal:.1f} times the journal and "
            f"{cpu:.1f} times the CPU time ({'no goal' if commit else 'goal: at most 3 times'})"
        )
    return few.has_passed and many.has_passed and max(journal, cpu) <= 3


def acceptance(guests: int) -> bool:
    """A whole acceptance of a large site."""
    cost = played(16, guests)
    figures = {
        "simulated hours": (cost.hours, 8),
        "minutes of CPU": (cost.cpu / 60, 30),
        "MB of memory": (cost.megabytes, 1000),
        "MB of journal": (cost.journal_megabytes, 100),
        "s to verify": (cost.verify_seconds, 30),
    }
    for unit, (figure, goal) in figures.items():
        say(f"acceptance, 16 nodes and {guests} guests: {figure:.1f} {unit} (goal: at most {goal:,})")
    return cost.has_passed and all(figure <= goal for figure, goal in figures.values())


def incident() -> bool:
    """``pveha incident`` on a million lines: a real night of nine outages, again and again."""
    good = True
    nights = 1 + 1_000_000 // len(incident_kit.night())
    for form in ("json", "short"):
        with whole_run.place() as here:
            journal = here.folder / "journal.txt"
            result = here.folder / "result.json"
            with journal.open("w") as file:
                file.writelines(incident_kit.exported(incident_kit.repeated(nights), form, unused_fields=24))
            words = [sys.executable, "-m", "pytest_pveha", "incident", str(journal), "--json"]
            begin = time.monotonic()
            with result.open("w") as out, subprocess.Popen(words, env=cold(here), stdout=out) as process:
                used = os.wait4(process.pid, 0)[2]
            took, size = time.monotonic() - begin, journal.stat().st_size / 1e6
            found, memory = len(json.loads(result.read_text())["outages"]), used.ru_maxrss * 1024 / 1e6
        say(
            f"incident, a million lines as {form} ({size:.0f} MB): {found} of {9 * nights} outages in {took:.1f} s "
            f"(goal: under 30), with {used.ru_utime + used.ru_stime:.1f} s of CPU and {memory:.0f} MB (goal: under 200)"
        )
        good &= found == 9 * nights and took < 30 and memory < 200
    return good


def clock() -> bool:
    """The sampler's intervals against the truth on a real clock, beside fping and ping, and how late it asks."""
    tools = [name for name in ("fping", "ping") if shutil.which(name)]
    if os.geteuid() != 0 or shutil.which("nft") is None or "fping" not in tools:
        say("clock: left out; it needs root, nft and fping (apt-get install nftables fping)")
        return True
    first = on_a_clock.may_come_first()
    runs = {
        "before all others": on_a_clock.measured(200, 60, beside=tools, first_of_all=first),
        "before all others too": on_a_clock.measured(500, 20, first_of_all=first),
        "among all others": on_a_clock.measured(200, 20, beside=tools),
    }
    for how, found in runs.items():
        _clocked(how, found)
    few, many, _ = runs.values()
    late = many.tools["ours"].late
    wide = max(few.widths.values())
    say(f"durations within {wide:.3f} s (goal: 0.25); 500 targets late by less than {1000 * late:.1f} ms (goal: 50)")
    if not first:
        say("clock: we may not run before all others here (CAP_SYS_NICE): these two goals hold on an idle machine only")
    true = all(not found.outside and not found.tools["ours"].missed for found in runs.values())
    return true and many.tools["ours"].cores < 1 and (not first or (wide <= 0.25 and late < 0.05))


def _clocked(how: str, found: Outcome) -> None:
    mine = found.tools["ours"]
    say(
        f"clock, {how}: {found.targets} targets, {found.outages} outages in {found.seconds:.0f} s: "
        f"{len(found.outside)} intervals without the truth, {mine.missed} outages not told; widest "
        f"{max(found.widths.values()):.3f} s; who only sleeps is late by less than {1000 * found.held_up[0]:.1f} ms "
        f"99 of 100 times"
    )
    for name, told in found.tools.items():
        say(f"  {name}: {_beside(told, mine)}")
    for each in found.outside[:5]:
        say(f"  OUTSIDE: {each}")


def _beside(told: Told, ours: Told) -> str:
    return (
        f"bias {1000 * told.bias:+.1f} ms; 95 of 100 within {1000 * told.error:.0f} ms "
        f"(x{told.error / ours.error:.2f} of ours); {told.missed} missed; late by less than {1000 * told.late:.1f} ms "
        f"99 of 100 times (x{told.late / ours.late:.2f}); {told.cores:.3f} cores (x{told.cores / ours.cores:.2f})"
    )


def cold(here: whole_run.Place) -> dict[str, str]:
    """Return the environment of a process that imports everything itself, as a user's does."""
    return {**here.environment, **COLD}


def timed(words: Sequence[str], here: whole_run.Place) -> float:
    """Seconds that command takes."""
    alone = {**cold(here), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    begin = time.monotonic()
    subprocess.run(words, cwd=here.folder, env=alone, check=True, stdout=subprocess.DEVNULL)
    return time.monotonic() - begin


def imported() -> float:
    """Seconds the plugin's import takes where pytest is loaded already."""
    program = "import pytest, time; t = time.perf_counter(); import pytest_pveha.plugin; print(time.perf_counter() - t)"
    done = subprocess.run(
        [sys.executable, "-c", program], env={**os.environ, "PYTHONPATH": str(ROOT)}, check=True, capture_output=True
    )
    return float(done.stdout)


def main() -> int:
    """Print the figures; 1 if one misses its goal."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=20, help="how many seeds the truth is compared over")
    parser.add_argument("--guests", type=int, default=300, help="how many guests the large acceptance has")
    parser.add_argument("--few-guests", type=int, default=30, help="how many guests `hours` and `growth` begin with")
    parser.add_argument("--months", type=int, default=12, choices=range(1, 13), help="how much of a year is played")
    parser.add_argument("--only", nargs="*", choices=PARTS, default=PARTS)
    given = parser.parse_args()
    few = given.few_guests
    parts: dict[str, Callable[[], bool]] = {
        "demo": demo,
        "night": night,
        "stretched": stretched,
        "truth": lambda: truth(given.seeds),
        "load": load,
        "history": history,
        "record": record,
        "verify": verify,
        "sites": sites,
        "paths": paths,
        "world": world,
        "incident": incident,
        "clock": clock,
        "ceph": ceph,
        "requests": requests,
        "budget": budget,
        "window": window,
        "transcript": transcript,
        "reading": lambda: all([reading(3, 30, 15), reading(16, 1000, 60)]),
        "largest": lambda: reading(MOST_NODES, MOST_GUESTS, None, "check"),
        "plan": plan,
        "hours": lambda: all([against_release(3, few, 0.75), against_release(6, few, 0.6)]),
        "growth": lambda: growth(few),
        "acceptance": lambda: acceptance(given.guests),
        "year": lambda: years.print_table(given.months, say),
    }
    results = {name: parts[name]() for name in given.only}
    missed = [name for name, good in results.items() if not good]
    say(f"goals missed by: {', '.join(missed)}" if missed else "all goals are met")
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
