"""``pveha verify`` computes a record again, so that even its signer can't edit it unnoticed."""

import json
import os
import random
import shutil
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.acceptance import pdf
from pytest_pveha.acceptance.audit import judged_again
from pytest_pveha.acceptance.audit.recompute import recompute
from pytest_pveha.acceptance.folder import PAGE, PDF, rendered, write_record
from pytest_pveha.acceptance.inputs import INPUTS, RecordInputs
from pytest_pveha.acceptance.status import LAST_LOOK
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.logbook.evidence.manifest import RECORD, SOURCES, write_manifest
from pytest_pveha.logbook.evidence.seal import seal
from pytest_pveha.logbook.evidence.verify import VerifyReport, verify_run
from pytest_pveha.logbook.rules_version import RULES
from pytest_pveha.results.history.folder import read_folder
from pytest_pveha.results.history.present_site import PresentSite
from tests.support.signer import vouched_for
from tests.unit.acceptance.conftest import NODES, NOW, POWER, Lab
from tests.unit.acceptance.test_files import pveha

pytestmark = pytest.mark.slow

SIGNER = "ha@example.org"
OTHER_BUILD = "commit unknown, code 000000000000"


@dataclass
class Signer:
    """Whoever has the lab's key."""

    lab: Lab
    key: Path

    def write(self, *accepted: str, **present: Any) -> Path:
        return write_record(self.lab.reports, self.lab.inventory(), PresentSite(**present), accepted=accepted).folder

    def seal(self, folder: Path) -> None:
        seal(folder, self.key, SIGNER)

    def edit(self, path: Path, change: Callable[[Any], object]) -> None:
        content = json.loads(path.read_bytes())
        change(content)
        path.write_text(json.dumps(content, indent=2, ensure_ascii=False) + "\n", encoding="utf-8")
        self.seal(path.parent)

    def forge(self, folder: Path, change: Callable[[Any], object]) -> None:
        """Edit the inputs, and write the record that follows from them."""
        self.edit(folder / INPUTS, change)
        site = folder.parents[1]
        inputs = RecordInputs.from_json(json.loads((folder / INPUTS).read_bytes()), self.lab.path)
        entries = {run.folder: read_folder(site / run.folder) for run in inputs.runs}
        record = inputs.record(inputs.status(judged_again.archive_of(site, inputs, entries)))
        for name, content in rendered(site, record).items():
            (folder / name).write_bytes(content)
        self.seal(folder)


@pytest.fixture
def signer(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> Signer:
    monkeypatch.setattr(LiveClock, "utc", lambda clock: NOW)
    sshsig.throwaway_key(key := lab.path.with_name("key"), SIGNER)
    lab.blocks["evidence"] = {"signing_key": "key", "signer": SIGNER}
    return Signer(lab, key)


def verified(folder: Path) -> VerifyReport:
    return verify_run(folder, rejudge=None, recompute=recompute)


def failing(folder: Path) -> list[str]:
    return [finding.path for finding in verified(folder).findings if finding.kind != "measure"]


def is_confirmed(folder: Path) -> bool:
    """Return whether the whole record was computed again, with the same result."""
    result = recompute(folder)
    assert [finding for finding in result.findings if finding.kind != "measure"] == []
    limits = ("NOT COMPUTED AGAIN", "doesn't write them alike", "these earlier runs")
    return not any(limit in line for line in result.lines for limit in limits)


def leaves(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    """Yield the path of each single value and of each row."""
    children = list(value) if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ()
    if not children or (path and isinstance(path[-1], int)):
        yield path
    for key in children:
        yield from leaves(value[key], (*path, key))


def spoil(content: Any, path: tuple[Any, ...]) -> None:
    *parents, last = path
    for key in parents:
        content = content[key]
    match content[last]:
        case bool(value):
            content[last] = not value
        case int(value) | float(value):
            content[last] = value + 1
        case str(value):
            content[last] = "proven" if value != "proven" else "failed"
        case _:
            del content[last]


def test_twenty_drawn_edits_are_noticed_and_named(lab: Lab, signer: Signer) -> None:
    lab.promise("2 min").run()
    lab.promise("10 min").run(node="pve2")
    lab.incident("1", "2026-01-20T08:00:00+00:00")
    folder = signer.write()
    assert is_confirmed(folder)
    original = (folder / RECORD).read_bytes()
    for path in random.Random(109).sample(list(leaves(json.loads(original))), 20):
        (folder / RECORD).write_bytes(original)
        signer.edit(folder / RECORD, lambda content, path=path: spoil(content, path))
        report = verified(folder)
        assert not report.ok, path
        assert not report.cant_tell, path
        assert any(finding.text.startswith(path[0]) for finding in report.findings), (path, report.lines)


def test_an_edited_state_names_its_row_and_the_true_verdict_is_printed(lab: Lab, signer: Signer) -> None:
    lab.promise("2 min").run()
    folder = signer.write()

    def prove_pve3(content: Any) -> None:
        next(row for row in content["completeness"]["requirements"] if row["id"] == "pve3")["state"] = "proven"

    signer.edit(folder / RECORD, prove_pve3)
    report = verified(folder)
    assert [finding.text.split()[0] for finding in report.findings] == ["completeness.requirements[pve3].state"]
    assert [line.split()[-1] for line in report.lines if line.startswith("verdict")] == ["rejected"]
    assert pveha("verify", folder / PDF) == 1


@pytest.mark.parametrize("name", [PAGE, PDF])
def test_a_page_of_another_record_is_noticed(lab: Lab, signer: Signer, name: str) -> None:
    lab.run()
    good = signer.write()
    lab.run("no")
    bad = signer.write()
    shutil.copy(good / name, bad / name)
    signer.seal(bad)
    assert failing(bad) == [name]


def test_pages_of_another_installation_are_not_held_against_it(lab: Lab, signer: Signer) -> None:
    lab.run()
    folder = signer.write()
    (folder / PDF).write_bytes(b"drawn in another way")
    signer.edit(folder / INPUTS, lambda data: data["writer"].update(renderer="ReportLab 0"))
    assert not is_confirmed(folder)


def test_a_machine_with_other_fonts_does_not_fail_it(lab: Lab, signer: Signer, monkeypatch: pytest.MonkeyPatch) -> None:
    if not pdf._dejavu():
        pytest.skip("needs the font DejaVu (fonts-dejavu-core)")
    run = lab.run()
    (run / "environment.json").write_text('{"ticket": "Заявка 1"}')
    write_manifest(run)
    folder = signer.write()
    assert is_confirmed(folder)
    monkeypatch.setattr(pdf, "_SYSTEM_FONT", "Absent.ttf")
    monkeypatch.setattr(pdf, "_dejavu", frozenset)
    monkeypatch.setattr(pdf, "_markup", pdf._markup.__wrapped__)
    assert not is_confirmed(folder)


@pytest.mark.parametrize("name", [INPUTS, RECORD])
def test_a_huge_changed_file_is_named_and_not_parsed(lab: Lab, signer: Signer, name: str) -> None:
    lab.run()
    folder = signer.write()
    os.truncate(folder / name, 65 * 2**20)
    assert [(finding.kind, finding.path) for finding in verified(folder).findings] == [("changed", name)]


def test_added_files_in_its_runs_do_not_fail_it(lab: Lab, signer: Signer) -> None:
    run = lab.run()
    folder = signer.write()
    for path in (run / "notes.txt", run / "Thumbs.db", folder / ".DS_Store"):
        path.touch()
    assert verified(folder).ok
    assert is_confirmed(folder)


def test_a_verdict_that_its_journal_does_not_give_is_noticed_despite_the_cache(lab: Lab, signer: Signer) -> None:
    run = lab.run("no")
    folder = signer.write()
    signer.edit(run / "verdict.json", lambda verdict: verdict.update(verdict="accepted"))
    assert [finding.path for finding in recompute(folder).findings] == [f"../../{run.name}"]


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize("is_admitted", [False, True])
def test_a_rejected_run_cannot_be_dropped(lab: Lab, signer: Signer, is_deleted: bool, is_admitted: bool) -> None:
    lab.run()
    rejected = lab.run("no", node="pve2")
    if is_deleted:
        lab.run()  # names the rejected one
    folder = signer.write()

    def drop(data: Any) -> None:
        del data["runs"][1]
        if is_admitted:
            data["missing_runs"] = [{"name": rejected.name, "why": "lost", "verdict": "accepted", "doubts": ""}]

    signer.forge(folder, drop)
    if is_deleted:
        shutil.rmtree(rejected)
    assert failing(folder) == [INPUTS]


def test_an_earlier_run_that_arrives_later_and_rejects_nothing_only_limits_the_result(lab: Lab, signer: Signer) -> None:
    rejected = lab.run("no")
    accepted = lab.run()
    elsewhere = shutil.move(accepted, lab.path.with_name("elsewhere"))
    folder = signer.write()
    shutil.copytree(rejected, rejected.with_name(f"{rejected.name}.copy"))
    assert is_confirmed(folder)
    shutil.move(elsewhere, accepted)
    assert not is_confirmed(folder)


def test_an_rto_cannot_be_relaxed_in_the_name_of_a_runs_inventory(lab: Lab, signer: Signer) -> None:
    lab.promise("2 min").run()
    folder = signer.write()
    signer.forge(folder, lambda data: data["inventory"]["facts"]["objectives"]["tiers"]["gold"].update(rto="1 h"))
    assert failing(folder) == [INPUTS]
    signer.forge(folder, lambda data: data["inventory"].update(sha256="0" * 64))
    assert is_confirmed(folder)
    assert [row["new"] for row in json.loads((folder / RECORD).read_bytes())["relaxed"]] == [3600]


@pytest.mark.parametrize("rules", [None, RULES - 1, RULES + 1])
def test_other_rules_are_no_way_around(lab: Lab, signer: Signer, rules: int | None) -> None:
    lab.run("no")
    folder = signer.write()
    signer.edit(folder / INPUTS, lambda data: data.update(rules=rules))
    if rules is None:
        (folder / INPUTS).unlink()
    signer.edit(folder / RECORD, lambda content: content.update(verdict="accepted"))
    assert pveha("verify", folder) == 1
    signer.edit(folder / RECORD, lambda content: content.update(build=OTHER_BUILD))
    assert pveha("verify", folder, vouched_for(folder)) in (1, 6)


def test_a_record_names_the_key_that_signs_it(lab: Lab, signer: Signer) -> None:
    lab.run()
    folder = signer.write()
    seal(folder, None, None)
    assert failing(folder) == [RECORD]


def test_an_invented_run_is_no_way_around(lab: Lab, signer: Signer) -> None:
    lab.run()
    folder = signer.write()
    invented = "20260101T000000Z-0000aaaa"
    with (folder / SOURCES).open("a") as sources:
        sources.write(f"{'0' * 64}  ../../{invented}/MANIFEST\n")
    signer.edit(folder / INPUTS, lambda inputs: inputs["runs"].append(inputs["runs"][0] | {"folder": invented}))
    assert failing(folder) == [RECORD]


def test_a_further_page_is_no_part_of_a_record(lab: Lab, signer: Signer) -> None:
    lab.run()
    folder = signer.write()
    shutil.copy(folder / PDF, folder / "acceptance-final.pdf")
    signer.seal(folder)
    assert failing(folder) == ["acceptance-final.pdf"]


def test_a_record_without_one_of_its_runs_is_not_verified(lab: Lab, signer: Signer) -> None:
    first = lab.run()
    lab.run()
    folder = signer.write()
    shutil.rmtree(first)
    assert not is_confirmed(folder)
    assert pveha("verify", folder, vouched_for(folder)) == 6
    signer.edit(folder / INPUTS, lambda data: data["runs"][0].update(folder="never-made"))
    assert failing(folder) == [RECORD, SOURCES]


def test_what_happens_later_changes_nothing(lab: Lab, signer: Signer) -> None:
    unsigned = lab.run()
    killed = lab.run(node="pve2")
    shutil.rmtree(lab.run("no"))
    lab.run()
    whole = shutil.copytree(killed, lab.path.with_name("whole"))
    for name in ("MANIFEST", "verdict.json"):
        (killed / name).unlink()
    lines = (killed / "journal.jsonl").read_bytes().splitlines(keepends=True)
    (killed / "journal.jsonl").write_bytes(b"".join(lines[:-1]))
    folder = signer.write()
    assert json.loads((folder / INPUTS).read_bytes())["killed_runs"] == [killed.name]

    shutil.copytree(whole, killed, dirs_exist_ok=True)
    signer.seal(unsigned)
    later = lab.run("no")
    for run in (killed, later):
        (run / "environment.json").write_text(json.dumps({"written": "2026-02-02T08:00:00Z"}))
        write_manifest(run)
    lab.incident("1", "2026-01-20T08:00:00+00:00")
    lab.promise("1 min")
    signer.write(nodes=frozenset(NODES))
    assert is_confirmed(folder)
    assert any(later.name in line for line in recompute(folder).lines)


def test_a_copy_on_another_machine_gives_the_same_and_stays_untouched(
    lab: Lab, signer: Signer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(LiveClock, "utc", lambda clock: datetime(2026, 2, 1, 11, tzinfo=UTC))
    lab.blocks["waivers"] = [{"test": f"{POWER}x", "reason": "later", "owner": "me", "expires": "2026-02-01"}]
    lab.blocks["consent"] = {
        **{"destructive": True, "cluster": "lab", "granted_by": "me", "ticket": "T-1", "faults": ["power"]},
        **{"not_before": "2026-01-01T00:00:00Z", "not_after": "2026-03-01T00:00:00Z", "targets": "all"},
        "never_touch": {"nodes": ["pve3"]},
    }
    lab.run()
    lab.run(rules=RULES - 1)
    try:
        with monkeypatch.context() as zone:
            zone.setenv("TZ", "EAST-14")
            time.tzset()
            name = signer.write("pve3", nodes=frozenset(NODES), unchecked=["Something wasn't read."]).name
            copy = shutil.move(lab.reports / "lab", tmp_path / "auditor")
            for path in (lab.path, signer.key, copy / ".history.sqlite", copy / LAST_LOOK):
                path.unlink(missing_ok=True)
            zone.setenv("TZ", "WEST+11")
            time.tzset()
            zone.chdir(copy / "acceptance" / name)
            before = {path: path.stat().st_mtime_ns for path in copy.rglob("*")}
            assert is_confirmed(Path())
            assert pveha("verify", PDF, vouched_for(Path())) == 0
            assert {path: path.stat().st_mtime_ns for path in copy.rglob("*")} == before
    finally:
        time.tzset()
    needs = json.loads((copy / "acceptance" / name / RECORD).read_bytes())["completeness"]["requirements"]
    assert [row["id"] for row in needs if row["state"] == "accepted without proof"] == ["pve3"]


def test_several_processes_judge_alike(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    runs = [lab.run(), lab.run("no")]
    monkeypatch.setattr(judged_again, "_workers", lambda sizes: 2)
    assert judged_again.judge_runs(runs) == {run.name: read_folder(run) for run in runs}


@pytest.mark.parametrize(("old", "new"), [(b'"seq":3,', b'"seq":4,'), (b'"seq":3,', b'"seq":3, '), (b'"sum', b'"x')])
def test_a_journal_that_two_processes_share_is_still_verified(
    lab: Lab, monkeypatch: pytest.MonkeyPatch, old: bytes, new: bytes
) -> None:
    """The first two edits leave the verdict as it is, so only the check of the lines notices them."""
    journal = lab.run() / "journal.jsonl"
    journal.write_bytes(journal.read_bytes().replace(old, new, 1))
    write_manifest(journal.parent)
    with pytest.raises(EvidenceError, match=r"journal\.jsonl:\d") as alone:
        read_folder(journal.parent)
    monkeypatch.setattr(judged_again, "_workers", lambda sizes: 2)
    (shared,) = judged_again.judge_runs([journal.parent]).values()
    assert str(shared) == str(alone.value)


def test_a_file_without_its_folder_is_refused(tmp_path: Path) -> None:
    (tmp_path / PDF).touch()
    with pytest.raises(UsageError):
        pveha("verify", tmp_path / PDF)
