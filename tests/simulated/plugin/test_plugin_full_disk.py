"""A disk that is full or read-only: the site is healed, one message says what is missing, and it can be made up for."""

import json
import os

import pytest

from tests.simulated.plugin.plugin_kit import CALM, Bench, Result
from tests.support.signer import vouched_for
from tests.support.warm_start import run

FULL = '''
import builtins, errno, io, os, re
from pathlib import Path

here = str(Path(__file__).parent / "reports")
real = {"write": os.write, "open": os.open, "mkdir": os.mkdir, "io": io.open}

def fill(names=""):
    """From now on no file under reports/ can be written whose path has that in it."""
    def refuse(path):
        path = os.path.realpath(path)
        if path.startswith(here) and re.search(names, path):
            number = getattr(errno, os.environ["ERRNO"])
            raise OSError(number, os.strerror(number), path)
    def write(fd, data):
        refuse(f"/proc/self/fd/{fd}")
        return real["write"](fd, data)
    def open_(path, flags, *more, **how):
        if flags & os.O_CREAT:
            refuse(path)
        return real["open"](path, flags, *more, **how)
    def mkdir(path, *more, **how):
        refuse(path)
        return real["mkdir"](path, *more, **how)
    def io_open(path, mode="r", *more, **how):
        if set(mode) & set("wxa+") and not isinstance(path, int):
            refuse(path)
        return real["io"](path, mode, *more, **how)
    os.write, os.open, os.mkdir, io.open, builtins.open = write, open_, mkdir, io_open, io_open

if "FULL" in os.environ:
    fill(os.environ["FULL"])
'''
"""A conftest.py whose ``fill`` does what a full disk does, to whoever writes."""

OUTAGE = '''
from conftest import fill

@pytest.mark.roles("other")
def test_outage(victim, nodes, faults, run):
    """A node loses power, and then there is no room left."""
    run.watch(nodes)
    with faults.power_cut(victim):
        fill()
        run.expect(ha.fenced(victim), within="10 min")
    run.claim(violations(audits.CLUSTER), none=True)
'''


def told(result: Result) -> list[str]:
    """What is said of it at the end, once."""
    assert "Traceback" not in result.text
    assert "INTERNALERROR" not in result.text
    lines = result.out.splitlines()
    assert sum(line.startswith("THE RECORD IS INCOMPLETE: ") for line in lines) == 1, result.text
    return lines[next(n for n, line in enumerate(lines) if line.startswith("THE RECORD IS INCOMPLETE: ")) :]


def pveha(bench: Bench, *words: str) -> str:
    """What that command prints; it ends well."""
    done = run("pytest_pveha", words, cwd=bench.project, env=bench.env)
    assert done.returncode == 0, done.output
    return done.out


@pytest.mark.slow
def test_the_site_is_healed_first_and_the_report_written_later(bench: Bench) -> None:
    """Nothing is begun any more, exit code 8; with room again `pveha heal` completes the folder."""
    bench.file("conftest.py", FULL)
    bench.suite(OUTAGE + CALM.format("later"))
    result = bench.armed(ERRNO="ENOSPC")
    assert result.code == 8, result.text
    first, whole, *typed = told(result)
    assert "journal.jsonl: cannot write: No space left on device" in first
    assert "whatever was broken has been healed" in whole
    assert "All is well with later" not in result.out
    (journal,) = result.reports.glob("bench/*/journal.jsonl")
    assert not (journal.parent / "verdict.json").exists()
    assert f"pveha heal --inventory {bench.project / 'sim.yml'}" in typed[0]
    (site,) = bench.sites  # as long as it is on the register
    truth = [json.loads(line) for line in (site.parent / "truth.jsonl").read_text().splitlines()]
    assert [entry["kind"] for entry in truth if entry["kind"] in ("power_off", "power_on")] == ["power_off", "power_on"]
    healed = pveha(bench, "heal", "sim.yml")
    assert "--pveha-continue=" in healed
    assert "healed: 1 run" in healed
    pveha(bench, "verify", str(journal.parent), vouched_for(journal.parent))
    assert bench.register == []
    assert "verdict: NOT PROVEN" in pveha(bench, "judge", str(journal.parent))
    assert (journal.parent / "verdict.json").stat().st_size
    assert b"</html>" in (journal.parent / "report.html").read_bytes()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "error"),
    [("verdict.json", "EDQUOT"), ("report.html", "EROFS"), ("pytest.html", "ENOSPC"), ("MANIFEST", "ENOSPC")],
)
def test_no_paper_is_left_in_part(bench: Bench, name: str, error: str) -> None:
    """Whichever file of the run folder cannot be written is not there, and named; exit code 8, and no traceback."""
    bench.file("conftest.py", FULL)
    bench.suite(CALM.format("one"))
    result = bench.armed(FULL=rf"{name}(-\d+\.new)?$", ERRNO=error)  # or its draft
    assert result.code == 8, result.text
    first, *_ = told(result)
    assert name in first
    assert os.strerror(getattr(__import__("errno"), error)) in first
    (journal,) = result.reports.glob("bench/*/journal.jsonl")
    assert not (journal.parent / name).exists()
    assert "verdict: ACCEPTED (SIMULATED)" in result.out  # it is known, and only not all written
    pveha(bench, "judge", str(journal.parent))
    assert (journal.parent / "verdict.json").stat().st_size
    assert (journal.parent / "report.html").stat().st_size
    assert bench.sites == []


@pytest.mark.slow
def test_with_a_full_disk_nothing_is_begun(bench: Bench) -> None:
    """No folder, no site, one line that says what to do; exit code 8."""
    bench.file("conftest.py", FULL)
    bench.suite(CALM.format("one"))
    result = bench.armed(FULL="", ERRNO="EROFS")
    assert result.code == 8, result.text
    assert "cannot make the run folder: Read-only file system" in result.text
    assert "make room there, or name another place with --pveha-reports" in result.text
    assert "Traceback" not in result.text
    assert (bench.sites, bench.register, bench.litter) == ([], [], [])
