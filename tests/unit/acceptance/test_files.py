"""The record's folder: its seal, its pages, and what the command refuses."""

import hashlib
import io
import json
import re
import shlex
import shutil
import subprocess
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest
from pypdf import PdfReader

from pytest_pveha.acceptance.folder import write_record
from pytest_pveha.acceptance.pdf import pdf
from pytest_pveha.acceptance.record_text import HOW_TO_CHECK, document
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.cli import parsed
from pytest_pveha.judge.classic import CLASSICS
from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.results.history.present_site import PresentSite
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from tests.support.signer import vouched_for
from tests.unit.acceptance.conftest import NOW, POWER, Lab
from tests.unit.acceptance.test_completeness import turns

MARKUP = '<img src="x"/> & <b>'


def pveha(*words: object) -> int:
    options = parsed(list(map(str, words)))
    return int(options.run(options))


def pages(content: bytes) -> list[str]:
    return [" ".join(page.extract_text().split()) for page in PdfReader(io.BytesIO(content)).pages]


@pytest.fixture
def folder(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A signed record of a rejection and its repetition with a higher RTO."""
    monkeypatch.setattr(LiveClock, "utc", lambda clock: NOW)
    sshsig.throwaway_key(lab.path.with_name("key"), "ha@example.org")
    lab.blocks["evidence"] = {"signing_key": "key", "signer": "ha@example.org", "operator": f"{MARKUP} 李"}
    lab.promise("2 min").run()
    lab.promise("10 min").run()
    assert pveha("acceptance", "--no-connect", lab.path, "--reports", lab.reports) == 6
    (made,) = lab.reports.glob("lab/acceptance/*")
    return made


def test_page_one_has_what_is_signed(folder: Path) -> None:
    first = pages((folder / "acceptance.pdf").read_bytes())[0]
    checksum = hashlib.sha256((folder / "acceptance.json").read_bytes()).hexdigest()
    wanted = [
        "9.1.9",
        "Not accepted yet",
        "2 min 27 s",
        "from 2 min to 10 min",
        "nothing to sign",
    ]
    wanted += [checksum, *(one.name for one in CLASSICS)]
    assert [text for text in wanted if text not in first] == []
    rest = " ".join(pages((folder / "acceptance.pdf").read_bytes())[1:])
    assert ("at most 10 min" in rest, "fenced: 2 min" in rest) == (True, True)
    assert [text for text in ("I attest", "Place and date") if text in first] == []


@pytest.mark.parametrize(("name", "printed"), [("李", "[U+674E]"), ("אב", "[U+05D0][U+05D1]"), ("Müller", "Müller")])
def test_the_pdf_garbles_no_name_silently(lab: Lab, name: str, printed: str) -> None:
    lab.blocks["evidence"] = {"operator": f"{MARKUP} {name}"}
    lab.promise("2 min").run()
    written = write_record(lab.reports, lab.inventory(), PresentSite())
    first = pages(written.pdf.read_bytes())[0]
    assert f"{MARKUP} {printed}" in first
    assert ["PDF can't show" in text for text in (first, " ".join(written.lines))] == [name != printed] * 2
    page = (written.folder / "acceptance.html").read_text()
    assert (name in page, "&lt;img" in page, "<img" in page) == (True, True, False)


def test_page_one_of_a_rejection_has_its_cause_and_page_two_its_remedy(lab: Lab) -> None:
    lab.blocks["guests"] = [{**guest, "name": f"web{n}"} for n, guest in enumerate(lab.blocks["guests"])]
    lab.promise("2 min").run(guest="vm:9100", spare=True)
    # the handmade run lists its test guest as production
    page = document(replace(lab.combined(), stops=[], downtime=[]), grouped=True)
    first, second, *_ = pages(pdf(page, ""))
    (cause,) = page.summary.causes[:1]
    assert cause.sentence.startswith("A test guest responded again only after 2 min 27 s")
    assert second.index(cause.remedy) < second.index(page.summary.steps[0].text)
    order = ["Rejected", cause.sentence, page.first.attestation, "and date"]
    places = [first.index(text) for text in order]
    assert places == sorted(places)
    assert re.findall(r"vm:\d|other-1|shown", first) == []


def test_an_unfinished_record_is_not_accepted(lab: Lab) -> None:
    lab.run()
    record = lab.combined()
    unfinished = document(record, grouped=True).summary
    assert (unfinished.title, unfinished.word) == ("Not accepted yet", "not proven yet")
    turns(lab)
    assert document(lab.combined(), grouped=True).summary.title == "Accepted"


def test_a_record_counts_the_tests_of_its_only_run_as_that_run_does(lab: Lab) -> None:
    selected = [{"id": POWER, "title": ""}, {"id": "suites/a.py::test_cancelled", "title": ""}]
    verdict = json.loads((lab.run(selected=selected) / "verdict.json").read_bytes())
    of_record = document(lab.combined(), grouped=True).summary
    of_run = summarise(StoredRun.read(verdict))
    assert of_record.scope[0] == of_run.scope[0] == ("Tests", "1 passed, 1 not passed yet", "")


def test_a_run_that_counted_no_crashes_keeps_the_record_from_saying_that_there_was_none(lab: Lab) -> None:
    lab.run()
    record = lab.combined()
    spared = {"guest": "vm:101", "crashes": 0, "restarts": 0, "migrations": 0, "complete": True}

    def production(run: str) -> str:
        return document(replace(record, stops=[spared | {"run": run}]), grouped=True).summary.scope[-1].value

    assert (production("r1"), production("another")) == ("no crash", "no crash seen")


def test_a_ticket_keeps_its_backticks(lab: Lab) -> None:
    lab.promise("2 min").run()
    page = document(replace(lab.combined(), tickets=["`CHG-1`"], operator="`Jo`"), grouped=True)
    assert "`CHG-1`" in repr(page.summary)
    assert page.first.signers["Tested by"] == "`Jo`"


def test_the_printed_commands_check_it(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    text = "\n".join(page.extract_text() for page in PdfReader(folder / "acceptance.pdf").pages)
    printed = text.partition(HOW_TO_CHECK)[2]
    (fingerprint,) = re.findall(r"SHA256:\S+", printed)
    commands = " && ".join(re.findall(r"(?:ssh-keygen|sha256sum) .*", printed))
    assert subprocess.run(["sh", "-c", commands], cwd=folder, check=False).returncode == 1
    commands = commands.replace("FINGERPRINT", fingerprint)
    done = subprocess.run(["sh", "-c", commands], cwd=folder, check=True, capture_output=True, text=True)
    assert all(part in done.stdout for part in (fingerprint, "acceptance.pdf", "-r1/MANIFEST", "-r2/MANIFEST"))
    assert done.stdout.split()[-2] in pages((folder / "acceptance.pdf").read_bytes())[0]
    monkeypatch.chdir(folder)
    (ours,) = re.findall(r"pveha verify .*", printed)
    with pytest.raises(UsageError, match="Ask the signer"):
        pveha(*ours.split()[1:])
    assert pveha(*ours.replace("FINGERPRINT", fingerprint).split()[1:]) == 0


@pytest.mark.parametrize("has_public_file", [True, False])
def test_the_command_on_the_screen_verifies_it(lab: Lab, has_public_file: bool) -> None:
    sshsig.throwaway_key(lab.path.with_name("key"), "ha@example.org")
    if not has_public_file:
        lab.path.with_name("key.pub").unlink()
    lab.blocks["evidence"] = {"signing_key": "key", "signer": "ha@example.org"}
    lab.run()
    written = write_record(lab.reports, lab.inventory(), PresentSite())
    words = shlex.split(written.lines[0].partition("check with: pveha ")[2])
    assert ("--allowed-signers" in words, pveha(*words)) == (has_public_file, 0)


@pytest.mark.parametrize("name", ["acceptance.pdf", "acceptance.json", "../../20260101T080000Z-r1/verdict.json"])
def test_verify_sees_a_change(lab: Lab, folder: Path, name: str) -> None:
    assert pveha("verify", folder, "--allowed-signers", lab.path.with_name("key.pub")) == 0
    (folder / name).write_text("changed")
    assert pveha("verify", folder) == 1


def test_a_record_needs_its_runs_and_is_no_run(lab: Lab, folder: Path, tmp_path: Path) -> None:
    assert pveha("verify", shutil.copytree(folder, tmp_path / "a/b/c"), vouched_for(folder)) == 6
    assert pveha("timestamp", folder, "--query", tmp_path / "query") == 0
    incident = lab.incident("1")
    assert pveha("verify", incident, vouched_for(incident)) == 0
    assert lab.record()["unusable"] == []


def test_no_record_without_a_run_or_with_a_key_that_cannot_sign(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    command = ("acceptance", "--no-connect", lab.inventory().path, "--reports", lab.reports)
    with pytest.raises(EvidenceError, match="--reports"):
        pveha(*command)
    lab.run()
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    sshsig.throwaway_key(key := lab.path.with_name("key"), "ha@example.org")
    key.unlink()
    for given in (key, f"{key}.pub"):
        with pytest.raises(UsageError, match="no record was written"):
            pveha(*command, "--signing-key", given)
    assert list(lab.reports.glob("lab/acceptance/*")) == []


def test_four_pages_have_every_list_however_long(lab: Lab) -> None:
    lab.promise("2 min").run(not_selected=[{"id": "a.py::test_a"}])
    lab.promise("10 min").run()
    lab.incident("1", "2026-01-09T10:00:00Z")
    lab.blocks["waivers"] = [{"test": "b.py::test_b", "reason": "old", "owner": "me", "expires": "2027-01-01"}]
    record = lab.combined()
    lists = {key: getattr(record, key)[:1] * 50 for key in ("relaxed", "waivers", "incidents", "runs")}
    for key in ("results", "earlier_rejections", "never_tested"):
        row = getattr(record, key)[0]
        lists[key] = [replace(row, id=f"a.py::test_{n}", reason=f"{n} long " * 60) for n in range(50)]
    page = document(replace(record, **lists, unfinished_tests=[row.id for row in lists["results"]]), grouped=True)
    first, *rest = pages(pdf(page, ""))
    assert ("nothing to sign" in first, len(rest)) == (True, 3)
    assert " ".join(rest).count("more in acceptance.html") == len(lists)


@pytest.mark.slow
@pytest.mark.parametrize(("release", "runs"), [("24db915", 1), ("072e436", 3), ("db7284c", 2)])
def test_released_runs_count(tmp_path: Path, release: str, runs: int) -> None:
    """None of them has all classic tests, or its last run watched an update."""
    files = Path(__file__).parents[2] / "released" / release
    with tarfile.open(files / "run.tar.xz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(tmp_path / ("reports/sim-3node" if release == "24db915" else ""))
    inventory = next(tmp_path.glob("*.yml"), files / "inventories/sim-3node.yml")
    assert pveha("acceptance", "--no-connect", inventory, "--reports", tmp_path / "reports") == 6
    (path,) = tmp_path.glob("reports/*/acceptance/*/acceptance.json")
    record = json.loads(path.read_bytes())
    assert (len(record["runs"]), record["unusable"], record["relaxed"]) == (runs, [], [])
    assert record["classic"][1]["claim"]["measure"] == "recovery_time"
