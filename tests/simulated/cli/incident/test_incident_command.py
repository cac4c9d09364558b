"""``pveha incident`` with files as people save them, with bad input, and after a simulated run."""

import bz2
import gzip
import json
import lzma
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from compression import zstd
from pathlib import Path

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli import main
from pytest_pveha.cli.commands.incident import parse_since
from pytest_pveha.incident.exported_journals import read_files
from pytest_pveha.incident.outages import Incident, examine
from pytest_pveha.logbook.evidence.manifest import check_manifest
from pytest_pveha.results.history import read_runs
from tests.simulated.cli.incident.incident_kit import NOW, STAMPS, at, exported, kinds, part
from tests.support import whole_run

Capture = pytest.CaptureFixture[str]
SAVED: dict[str, Callable[[str], bytes]] = {
    "gzip": lambda text: gzip.compress(text.encode()),
    "xz": lambda text: lzma.compress(text.encode()),
    "bzip2": lambda text: bz2.compress(text.encode()),
    "zstd": lambda text: zstd.compress(text.encode()),
    "powershell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "notepad": lambda text: text.encode("utf-8-sig"),
    "mail": lambda text: ("Hi,\n> root@pve2:~# journalctl\n> " + text.replace("\n", "\n> ")).encode(),
    "german": lambda text: text.replace("Dec ", "Dez ").encode(),
    "colours": lambda text: text.replace("]: ", "]: \x1b[0;1;31m").encode(),
    "with-unit": lambda text: text.replace("systemd[7]", "init.scope[1]").replace("[7]", ".service[7]").encode(),
    "unmarked": lambda text: re.sub("-- Boot .*\n", "", text).encode(),
    "no-hostname": lambda text: re.sub(r"(?<=:\d\d) pve\d", "", text).encode(),
}


def saved(folder: Path, form: str = "json", how: Callable[[str], bytes] = str.encode) -> list[Path]:
    paths = [folder / f"pve{number}.log" for number in (1, 2, 3)]
    for path in paths:
        path.write_bytes(how("".join(exported(part("15:21", "15:25", path.stem), form))))
    return paths


def assert_fenced(paths: list[Path]) -> Incident:
    result = examine(read_files(paths, NOW), 0, NOW)
    assert kinds(result) == [{"pve2": "self-fenced"}]
    (outage,) = result.outages
    assert outage.began.low < at("15:21:51.5") < outage.began.high
    assert outage.losses[0].booted == pytest.approx(at("15:23:00.5"), abs=1)
    assert [(guest.sid, guest.target) for guest in outage.guests] == [("vm:102", "pve3"), ("ct:104", "pve2")]
    return result


@pytest.mark.parametrize("form", ["json", "json-pretty", *STAMPS])
def test_each_output_of_journalctl_is_read(tmp_path: Path, form: str) -> None:
    assert_fenced(saved(tmp_path, form))


@pytest.mark.parametrize("how", SAVED)
def test_a_file_is_read_however_it_was_saved(tmp_path: Path, how: str) -> None:
    assert_fenced(saved(tmp_path, "short", SAVED[how]))


@pytest.mark.parametrize("form", ["zip", "gztar", "zstdtar"])
def test_an_archive_is_read_and_lines_count_once(tmp_path: Path, form: str) -> None:
    (tmp_path / "in").mkdir()
    saved(tmp_path / "in")
    archive = Path(shutil.make_archive(str(tmp_path / "all"), form, tmp_path / "in"))
    assert_fenced([archive])
    assert_fenced([archive, *saved(tmp_path, "short")])


def test_damage_is_noted_and_the_rest_is_read(tmp_path: Path) -> None:
    paths = saved(tmp_path, how=lambda text: ('{"MESSAGE": "cut\n{"__REALTIME_TIMESTAMP": []}\n' + text).encode())
    paths[0].write_bytes(gzip.compress(paths[0].read_bytes())[:-12])
    assert len(assert_fenced(paths).journals.notes) == 4


def test_log_text_stays_text(tmp_path: Path, capsys: Capture) -> None:
    paths = saved(tmp_path, how=lambda text: text.replace("updates", "<script>{0}\\u001b[2J\\ud800").encode())
    assert main(["incident", *map(str, paths), "--html", str(tmp_path / "page.html")]) == 0
    out = capsys.readouterr().out
    page = (tmp_path / "page.html").read_text()
    assert ("<script>{0}" in out, "&lt;script&gt;{0}" in page, "<svg" in page) == (True, True, True)
    assert ("\x1b" in out + page, "<script" in page) == (False, False)


def test_a_message_cannot_pass_for_another_line(tmp_path: Path) -> None:
    forged = "x\n-- Reboot --\nDec 27 15:21:00 pve1 kernel: Kernel panic"
    rows = [row._replace(text=forged, unit="sshd") for row in part("15:21", "15:22", "pve1")]
    (tmp_path / "a").write_text("".join(exported(rows, "short")))
    assert [boot.events for boot in read_files([tmp_path / "a"], NOW).boots["pve1"]] == [[]]


def test_no_outage_in_an_incomplete_set_is_no_all_clear(tmp_path: Path, capsys: Capture) -> None:
    (tmp_path / "a").write_text("".join(exported(part("15:37", "15:38", "pve2"), "json")))
    assert main(["incident", str(tmp_path / "a"), "--json"]) == 6
    result = json.loads(capsys.readouterr().out)
    assert (result["outages"], len(result["brief"])) == ([], 1)


def test_since_keeps_an_outage_that_was_not_over(tmp_path: Path) -> None:
    found = [examine(read_files(saved(tmp_path), NOW), at(time), NOW).outages for time in ("15:23", "15:25")]
    assert list(map(len, found)) == [1, 0]
    assert {parse_since(text, NOW) for text in ("2 h", "-2h", "2 hours ago", "2026-12-27 21:00Z")} == {NOW - 7200}
    assert parse_since("today", NOW) - parse_since("yesterday 02:00", NOW) == 22 * 3600


@pytest.mark.parametrize(
    ("words", "says"),
    [
        ("gone.json", "No such file"),
        (".", "directory"),
        ("empty", "no log line"),
        ("binary", "--file"),
        ("reversed", "--reverse"),
        ("empty site.yml", "only files"),
        ("empty --since soon", "no time"),
        ("empty --since 2999-01-01", "future"),
        ("empty --reports r", "for an inventory"),
        ("empty --html empty", "overwrite"),
        ("--html pve1.json empty", "looks like a journal"),
    ],
)
def test_bad_input_gets_one_message(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture, words: str, says: str
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("empty").write_text("-- No entries --\n")
    Path("binary").write_text("LPKSHHRH")
    Path("reversed").write_text("".join(exported(reversed(part("15:21", "15:25", "pve2")), "short")))
    assert main(["incident", *words.split()]) == 4
    (line,) = capsys.readouterr().err.splitlines()
    assert says in line


@pytest.mark.slow
def test_it_agrees_with_what_a_run_measured() -> None:
    """It gets another folder for reports, so it can't read the run's journal."""
    with whole_run.place() as here:
        inventory = here.inventory()
        elsewhere = here.folder / "elsewhere"
        suite = whole_run.ROOT / "tests" / "support" / "short_suite.py"
        outcome = whole_run.run(inventory, here, "-p", "tests.proof.crash.site_stays", suites=suite)
        words = ["-m", "pytest_pveha", "incident", str(inventory), "--json", "--reports", str(elsewhere)]
        result = json.loads(subprocess.check_output([sys.executable, *words], env=here.environment))
        (folder,) = elsewhere.glob("*/incidents/*")
        assert (check_manifest(folder), read_runs(folder.parents[1]).uncounted) == ([], ())
        assert json.loads((folder / "incident.json").read_text())["outages"] == result["outages"]
    dead = [event["node"] for event in outcome.truth if event["kind"] == "dead"]
    for outage, role, node in zip(result["outages"], ("other-1", "crm-master"), dead, strict=True):
        test, guests = outcome.test(role), [guest for guest in outage["guests"] if guest["rto"]]
        assert [(loss["node"], loss["kind"]) for loss in outage["nodes"]] == [(node, "power-off")]
        assert {guest["sid"] for guest in guests} == {
            claim["subject"] for claim in test["claims"] if claim["measure"] == "recovery_time"
        }
        (running,) = (phase["start"] for phase in test["phases"] if phase["name"] == "running")
        low, high = max(guest["after"] for guest in guests)
        assert low <= running <= high < low + 15
        assert {(guest["forecast_held"], guest["rto_missed"]) for guest in guests} == {(True, None)}


def test_a_damaged_zstd_file_gets_one_message(tmp_path: Path) -> None:
    (tmp_path / "pve1.zst").write_bytes(zstd.compress(b"")[:4] + b"\xff" * 40)
    with pytest.raises(UsageError, match=r"pve1\.zst: cannot be read"):
        read_files([tmp_path / "pve1.zst"], NOW)
