"""What was ever shown on which node or guest: by accepted tests alone, of runs whose folders hold."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.faults.rooms import SwitchLoss
from pytest_pveha.faults.storage import StorageCut
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.proofs import Cell, provable
from pytest_pveha.judge.verdict import dump, judge
from pytest_pveha.logbook.evidence.manifest import write_manifest
from pytest_pveha.logbook.rules_version import RULES
from pytest_pveha.results.history import History, history
from pytest_pveha.terms.pytest_ids import plain
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, changed, fault, replaced, run_open
from tests.support.proofs import shown_by

WANTED = [
    {"fault": "power-cut", "role": "crm-master", "of": "nodes", "subjects": ["pve1", "pve2"]},
    {"fault": "power-cut", "role": "", "of": "nodes", "subjects": ["pve1", "pve2"]},
    {"fault": "guest-killed", "role": "", "of": "guests", "subjects": ["vm:101"]},
]
FOUND = {"nodes": {"pve1": "online", "pve2": "online", "pve3": "online"}, "services": {"vm:101": "started@pve1"}}


def a_run(*, earlier: object = None, wanted: object = WANTED, **opened: Any) -> list[Entry]:
    """The builder's accepted run with what it knew when it began."""
    entries = changed(accepted_run(), "test.open", roles={"crm-master": "pve1"})
    entries = replaced(entries, "snapshot", lambda entry: Entry("snapshot", {**entry.data, "site": FOUND}))
    return [run_open(**opened), Entry("history", {"earlier": earlier or {}, "wanted": wanted}), *entries[1:]]


def test_a_run_covers_what_it_proved_and_shows_what_it_did_not() -> None:
    """The victim in its role is proven now; whoever else is on the site, and was not tried, is a gap."""
    lines = chained(a_run())
    assert shown_by(lines) == [Cell("power-cut", "crm-master", "pve1")]
    assert provable(gather(lines)) == {"guest-killed": ("vm:101",), "power-cut": ("pve1", "pve2", "pve3")}


def test_what_was_not_accepted_proves_nothing() -> None:
    """A rejected test shows nothing, and neither does a trial."""
    missed = changed(a_run(), "audit", answer="no")
    assert shown_by(chained(missed)) == []
    tried = replaced(a_run(), "fault.plan", lambda entry: Entry(entry.kind, entry.data | {"trial": True}, TEST))
    assert shown_by(chained(tried)) == []


def test_mains_that_are_cut_by_hand_are_cut() -> None:
    wanted = [{"fault": "mains-cut", "role": "", "of": "nodes", "subjects": ["pve1"]}]
    entries = [
        Entry(each.kind, each.data | {"fault": "cord-pulled-1"}, each.test) if each.kind.startswith("fault.") else each
        for each in a_run(wanted=wanted)
    ]
    assert [cell.fault for cell in shown_by(chained(entries))] == ["mains-cut"]


def test_a_cut_is_proven_of_everybody_it_cut_off() -> None:
    """A fault of several nodes is proven of each, in the role of the side."""
    entries = replaced(
        changed(a_run(wanted=[]), "test.open", roles={"others-2": "pve1, pve2"}),
        "fault.plan",
        lambda entry: fault("plan", type="PowerCut", params={"cut_off": ["pve1", "pve2"]}, undo={}),
    )
    assert {(cell.role, cell.subject) for cell in shown_by(chained(entries))} == {("other", "pve1"), ("other", "pve2")}


@pytest.mark.parametrize(("kind", "params"), [(StorageCut.kind, "storage"), (SwitchLoss.kind, "switch")])
def test_what_all_nodes_share_is_proven_by_its_name(kind: str, params: str) -> None:
    """One storage's server, or one switch, fails for every node at once: the other one is a gap yet."""
    wanted = [{"fault": kind, "role": "", "of": f"{params}s", "subjects": ["one", "another"]}]
    planned = {params: "one", "nodes": ["pve1", "pve2"]}
    entries = replaced(
        a_run(wanted=wanted),
        "fault.plan",
        lambda entry: fault("plan", type="Fault", params=planned, undo={}),
    )
    entries = [
        Entry(each.kind, each.data | {"fault": f"{kind}-1"}, each.test) if each.kind.startswith("fault.") else each
        for each in entries
    ]
    lines = chained(entries)
    assert provable(gather(lines)) == {kind: ("another", "one")}
    (planned_fault,) = gather(lines).faults
    assert list(planned_fault.of) == ["one"]


# what lies in the reports


def sealed(root: Path, name: str, entries: Sequence[Entry]) -> Path:
    """The folder of such a run, as it is left behind."""
    folder = root / "lab" / name
    folder.mkdir(parents=True)
    found = chained(entries)
    (folder / "journal.jsonl").write_bytes(b"".join(line.encode() + b"\n" for line in found))
    (folder / "verdict.json").write_bytes(dump(judge(found)))
    write_manifest(folder)
    return folder


def of(root: Path, *, simulated: bool = True) -> History:
    return history(root, "lab", "lab", simulated=simulated)


def test_a_run_that_holds_counts(tmp_path: Path) -> None:
    """Its proofs, its versions, and how long its tests took."""
    assert of(tmp_path) == History()
    sealed(tmp_path, "20260102T080000Z-r1", a_run())
    (tmp_path / "lab" / "latest").symlink_to("20260102T080000Z-r1")
    found = of(tmp_path)
    assert [proof.cell.subject for proof in found.proofs] == ["pve1"]
    (listed,) = (run.to_json() for run in found.runs)
    assert listed.keys() == {"run", "at", "verdict", "pve", "whole"}
    assert (listed["run"], listed["pve"], listed["whole"]) == ("r1", {"pve1": "9.1.9"}, True)
    assert list(found.seconds) == [TEST]
    assert found.seconds[TEST] > 10
    assert found.uncounted == ()


@pytest.mark.parametrize("file", ["journal.jsonl", "verdict.json", "MANIFEST"])
def test_a_folder_that_was_changed_does_not_count(tmp_path: Path, file: str) -> None:
    """Neither with another journal nor verdict, nor without its seal; it is named."""
    folder = sealed(tmp_path, "20260102T080000Z-r1", a_run())
    if file == "MANIFEST":
        (folder / file).unlink()
    else:
        (folder / file).write_bytes((folder / file).read_bytes().replace(b"pve1", b"pve2"))
    found = of(tmp_path)
    assert (found.runs, found.proofs, dict(found.seconds)) == ((), (), {})
    ((name, why),) = found.uncounted
    assert name == "20260102T080000Z-r1"
    assert "changed since it was sealed" in why


def test_a_journal_that_was_changed_and_sealed_again_does_not_count(tmp_path: Path) -> None:
    """The manifest holds; the chain in the journal does not."""
    folder = sealed(tmp_path, "20260102T080000Z-r1", changed(a_run(), "audit", answer="no"))
    journal = folder / "journal.jsonl"
    journal.write_bytes(journal.read_bytes().replace(b'"answer":"no"', b'"answer":"yes"'))
    write_manifest(folder)
    assert of(tmp_path).runs == ()
    assert "cannot be judged again" in of(tmp_path).uncounted[0][1]


def sealed_as_accepted(root: Path, rules: int) -> None:
    """A run that today's judge rejects, sealed with a verdict that accepts it, by those rules."""
    folder = sealed(root, "20260102T080000Z-r1", changed(a_run(rules=rules), "audit", answer="no"))
    verdict = json.loads((folder / "verdict.json").read_text())
    verdict["verdict"] = "accepted (simulated)"
    verdict["tests"][1]["verdict"] = "accepted"
    (folder / "verdict.json").write_text(json.dumps(verdict))
    write_manifest(folder)


def test_a_run_keeps_the_verdict_that_the_rules_of_its_time_gave(tmp_path: Path) -> None:
    """Rules that changed since take no proof away."""
    sealed_as_accepted(tmp_path, RULES - 1)
    (run,) = of(tmp_path).runs
    assert run.verdict == "accepted (simulated)"
    assert [proof.cell.subject for proof in of(tmp_path).proofs] == ["pve1"]
    assert list(of(tmp_path).seconds) == [TEST]


def test_a_verdict_that_todays_rules_do_not_give_does_not_count(tmp_path: Path) -> None:
    """By the same rules the journal gives another one: verdict.json was changed and sealed again."""
    sealed_as_accepted(tmp_path, RULES)
    assert of(tmp_path).runs == ()
    assert "differs from what the journal gives" in of(tmp_path).uncounted[0][1]


def test_another_sites_runs_do_not_count(tmp_path: Path) -> None:
    """Simulated ones for a real site least of all."""
    sealed(tmp_path, "1-simulated", a_run())
    assert "the run was on a simulated cluster" in of(tmp_path, simulated=False).uncounted[0][1]
    sealed(tmp_path, "2-real", a_run(simulated=False))
    assert [run.verdict for run in of(tmp_path, simulated=False).runs] == ["accepted"]
    assert "the run was on a real cluster" in of(tmp_path).uncounted[0][1]
    sealed(tmp_path, "3-other", a_run(site="elsewhere"))
    sealed(tmp_path, "4-other", a_run(cluster="elsewhere"))
    assert len(of(tmp_path).uncounted) == 3


@pytest.mark.parametrize(
    "opened",
    [{"partial": True}, {"not_selected": [{"id": "x"}]}, {"selected": [{"id": TEST}, {"id": "suites/b.py::test_b"}]}],
)
def test_a_run_that_left_something_out_has_its_proofs(tmp_path: Path, opened: dict[str, Any]) -> None:
    sealed(tmp_path, "20260102T080000Z-r1", a_run(**opened))
    assert len(of(tmp_path).proofs) == 1
    assert [run.whole for run in of(tmp_path).runs] == [False]


def test_a_test_that_only_looks_does_not_keep_a_run_from_being_whole(tmp_path: Path) -> None:
    late = {"id": "suites/readiness/test_organisation.py::test_late", "title": "late"}
    sealed(tmp_path, "20260102T080000Z-r1", a_run(selected=[{"id": TEST, "title": ""}, late]))
    assert [run.whole for run in of(tmp_path).runs] == [True]


def test_a_step_of_a_campaign_is_the_test_that_it_is_of() -> None:
    """With parameters and without."""
    assert plain("suites/a.py::test_b[other-1-step-17]") == "suites/a.py::test_b[other-1]"
    assert plain("suites/a.py::test_b[step-3]") == "suites/a.py::test_b"
    assert plain("suites/a.py::test_b[vm:101]") == "suites/a.py::test_b[vm:101]"
