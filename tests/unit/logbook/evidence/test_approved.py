"""The second signature of a run is bound into its evidence: each way in which it does not hold is found."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.judge.verdict import dump, judge
from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.logbook.evidence.approved import NAMESPACE
from pytest_pveha.logbook.evidence.seal import seal
from pytest_pveha.logbook.evidence.verify import VerifyReport, verify_run
from pytest_pveha.logbook.journal import read
from pytest_pveha.run.plan import digest
from tests.support.journal_builder import accepted_run, chained, changed
from tests.support.report_samples import report_html
from tests.support.verdict_schema import validate_verdict

BOSS = "boss@example.org"
PLAN = b'{"plan": 1}\n'


class Folder:
    """A sealed run that the boss approved."""

    def __init__(self, place: Path) -> None:
        self.keys = place
        self.run = place / "run"
        self.run.mkdir()
        for name in ("boss", "stranger"):
            sshsig.throwaway_key(place / name, name)
        armored = sshsig.sign(PLAN, place / "boss", namespace=NAMESPACE)
        (self.run / "approved-plan.json").write_bytes(PLAN)
        (self.run / "approved-plan.json.approval").write_text(armored)
        key = sshsig.parse(armored).fingerprint
        self.write({"approved_by": BOSS, "key": key, "plan_digest": digest(PLAN)})

    def write(self, approval: Any) -> None:
        """The record says that of its approval."""
        lines = chained(changed(accepted_run(), "run.open", approval=approval))
        (self.run / "journal.jsonl").write_bytes(b"".join(line.encode() + b"\n" for line in lines))
        (self.run / "verdict.json").write_bytes(dump(judge(lines)))
        (self.run / "SIMULATED").touch()

    @property
    def verdict(self) -> dict[str, Any]:
        return dict(json.loads((self.run / "verdict.json").read_bytes()))

    def approvers(self, key: str = "boss", identity: str = BOSS) -> Path:
        """The reader's own list."""
        path = self.keys / "approvers"
        path.write_text(sshsig.allowed_signers(identity, self.keys / key, namespace=NAMESPACE))
        return path

    def verified(self, approvers: Path | None = None) -> VerifyReport:
        """What is told of it, sealed as it is now."""
        if not (self.run / "MANIFEST").exists():
            seal(self.run, None, None)
        return verify_run(self.run, approvers=approvers, rejudge=lambda each: dump(judge(read(each / "journal.jsonl"))))


@pytest.fixture
def folder(tmp_path: Path) -> Folder:
    """Everything as it must be."""
    return Folder(tmp_path)


@pytest.mark.slow
def test_the_verdict_names_who_approved(folder: Folder) -> None:
    """Who, with which key, under which plan: in verdict.json by its schema, in the report and in what verify says."""
    said = folder.verdict["approval"]
    assert said == {"approved_by": BOSS, "key": said["key"], "plan_digest": digest(PLAN)}
    validate_verdict(folder.verdict)
    page = report_html(folder.verdict, [], {})
    assert all(text in page for text in said.values())
    told = folder.verified()
    assert told.ok, told.lines
    (line,) = [line for line in told.lines if line.startswith("approval ")]
    assert all(text in line for text in said.values())
    assert line.endswith("compare the key with the approver's own")
    (line,) = [line for line in folder.verified(folder.approvers()).lines if line.startswith("approval ")]
    assert line.endswith("and the given approvers include this person")


@pytest.mark.parametrize(
    "said", [None, {}, {"approved_by": BOSS}, {"approved_by": 1, "key": "", "plan_digest": []}, "x"]
)
def test_without_one_it_names_none(folder: Folder, said: Any) -> None:
    """A run that nobody had to approve, and a record that does not say who did, name nobody."""
    for path in folder.run.glob("approved-plan*"):
        path.unlink()
    folder.write(said)
    assert folder.verdict["approval"] is None
    assert "Second signature" not in report_html(folder.verdict, [], {})
    told = folder.verified()
    assert told.ok, told.lines
    assert not any(line.startswith("approval ") for line in told.lines)
    (finding,) = folder.verified(folder.approvers()).findings
    assert "names no approval, but one is expected" in str(finding)


def other_plan(folder: Folder) -> None:
    (folder.run / "approved-plan.json").write_bytes(b'{"plan": 2}\n')


def no_plan(folder: Folder) -> None:
    (folder.run / "approved-plan.json").unlink()


def no_signature(folder: Folder) -> None:
    (folder.run / "approved-plan.json.approval").unlink()


def other_key(folder: Folder) -> None:
    armored = sshsig.sign(PLAN, folder.keys / "stranger", namespace=NAMESPACE)
    (folder.run / "approved-plan.json.approval").write_text(armored)


def for_something_else(folder: Folder) -> None:
    (folder.run / "approved-plan.json.approval").write_text(sshsig.sign(PLAN, folder.keys / "boss"))


def garbage(folder: Folder) -> None:
    (folder.run / "approved-plan.json.approval").write_bytes(b"\xff\x00")


def unnamed(folder: Folder) -> None:
    folder.write(None)


@pytest.mark.parametrize(
    ("spoil", "message"),
    [
        (other_plan, f"but the approved plan has {digest(PLAN)}"),
        (no_plan, "approved-plan.json: is missing, but the run names an approval"),
        (no_signature, "approved-plan.json.approval: is missing, but the run names an approval"),
        (other_key, ", but the run names SHA256:"),
        (for_something_else, "not as 'pveha-approval'"),
        (garbage, "cannot be read"),
        (unnamed, "exists, but the run names no approval"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_what_does_not_hold_is_found(folder: Folder, spoil: Callable[[Folder], None], message: str) -> None:
    """Sealed or not, a folder whose approval is not the one that its verdict names is not verified."""
    spoil(folder)
    told = folder.verified()
    assert not told.ok
    assert message in "\n".join(told.lines)
    assert told.lines[-1].startswith("NOT VERIFIED")


@pytest.mark.parametrize(
    ("key", "identity", "message"),
    [
        ("stranger", BOSS, "a key that is not among the allowed signers"),
        ("boss", "other@example.org", f"signed by other@example.org, but the run names {BOSS}"),
    ],
)
def test_the_reader_may_know_better_who_approves(folder: Folder, key: str, identity: str, message: str) -> None:
    """By a list got from elsewhere, the key must be that person's."""
    told = folder.verified(folder.approvers(key, identity))
    assert not told.ok
    assert message in "\n".join(told.lines)


def test_a_list_of_approvers_by_pattern_holds(folder: Folder) -> None:
    """As ssh-keygen takes it: the key of a whole group."""
    path = folder.approvers()
    path.write_text(path.read_text().replace(BOSS, "*@example.org", 1))
    assert folder.verified(path).ok
