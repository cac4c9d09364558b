"""Run folders that earlier versions wrote are verified, judged, counted and healed by this one."""

import hashlib
import json
import shutil
import subprocess
from pathlib import Path

import pytest
from releases import RELEASES, SITES, unpack

from pytest_pveha.faults.power import PowerCut
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.sim_client.process import start
from pytest_pveha.inventory import load
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.evidence.manifest import write_manifest
from pytest_pveha.logbook.evidence.verify import VerifyReport, verify_run
from pytest_pveha.logbook.journal import Line, digest, read
from pytest_pveha.logbook.rules_version import RULES, rules_of
from pytest_pveha.observe.observer import Observer
from pytest_pveha.results import history as earlier
from pytest_pveha.results.history import folder
from tests.simulated.cli.commands.cli_kit import Shell
from tests.support.proof import first_by_day
from tests.support.signer import vouched_for
from tests.support.timestamp_authority import Authority, serving
from tests.support.verdict_schema import validate_verdict

PROVEN = {
    "24db915": {
        ("guest-killed", "vm:101"), ("guest-killed", "vm:102"), ("guest-moved", "vm:101"), ("guest-moved", "vm:102"),
        ("partition", "pve1"), ("partition", "pve2"), ("power-cut", "pve1"), ("power-cut", "pve3"),
    },
    "072e436": {("clean-reboot", "pve1"), ("power-cut", "pve1")},
    "db7284c": {("clean-reboot", "pve2"), ("isolation", "pve2"), ("partition", "pve1")},
    "a6ed539": {("clean-reboot", "pve1"), ("osd-killed", "pve1"), ("partition", "pve1"), ("power-cut", "pve1")},
    "58f7dd6e": {
        ("clean-reboot", "pve1"), ("guest-restored", "vm:101"), ("osd-killed", "pve1"), ("osd-lost", "pve2"),
        ("partition", "pve1"), ("power-cut", "pve1"),
    },
    "cd5e6294": {
        ("clean-reboot", "pve1"), ("guest-restored", "vm:101"), ("osd-killed", "pve1"), ("osd-lost", "pve2"),
        ("partition", "pve1"), ("power-cut", "pve1"),
    },
    "7ad88293": {
        ("clean-reboot", "pve1"), ("guest-restored", "vm:101"), ("guest-restored", "vm:102"),
        ("guest-restored", "vm:103"), ("osd-killed", "pve1"), ("osd-lost", "pve2"), ("partition", "pve1"),
        ("power-cut", "pve1"), ("power-cut", "pve2"), ("power-cut", "pve3"),
    },
    "28d8127e": {
        ("clean-reboot", "pve2"), ("guest-restored", "vm:101"), ("guest-restored", "vm:102"),
        ("guest-restored", "vm:103"), ("guest-restored", "vm:104"), ("osd-killed", "pve1"), ("osd-lost", "pve2"),
        ("partition", "pve2"), ("power-cut", "pve1"), ("power-cut", "pve2"), ("power-cut", "pve3"),
    },
}  # fmt: skip
"""What the oldest sealed run of each release proves."""
PROVEN["2cbc4469"] = PROVEN["7ad88293"]
ACCEPTED = {
    "24db915": 8, "072e436": 4, "db7284c": 6, "a6ed539": 7, "58f7dd6e": 9, "cd5e6294": 9, "7ad88293": 17,
    "2cbc4469": 17, "28d8127e": 19,
}  # fmt: skip
"""How many tests it accepted."""
EVENTS = {
    "24db915": 0, "072e436": 2, "db7284c": 2, "a6ed539": 2, "58f7dd6e": 2, "cd5e6294": 2, "7ad88293": 4, "2cbc4469": 4,
    "28d8127e": 4,
}  # fmt: skip
"""How many events they shared."""

one_release_by_day = pytest.mark.parametrize("release", first_by_day(RELEASES), ids=lambda path: path.name)
"""For a rule that is the same for all releases. By day, test_a_sealed_run_is_intact verifies the seal of each."""


def sealed_verdict(run: Path) -> str:
    """Return the verdict that the release gave its run."""
    return str(json.loads((run / "verdict.json").read_bytes())["verdict"])


def test_a_sealed_run_is_intact(shell: Shell, sealed_run: Path) -> None:
    """By our own command and, with nothing of ours, by the two that the how-to names."""
    done = shell.pveha("verify", vouched_for(sealed_run), sealed_run)
    assert done.code == 0, done.out
    assert "INTACT" in done.out
    rules = rules_of(sealed_run / "journal.jsonl")
    assert (f"made under rules {rules} for judging" in done.out) == (rules != RULES)
    signer = (sealed_run / "allowed_signers").read_text(encoding="utf-8").split()[0]
    sign = ["ssh-keygen", "-Y", "verify", "-f", "allowed_signers", "-I", signer, "-n", "pveha-evidence"]
    if shutil.which("ssh-keygen"):
        with (sealed_run / "MANIFEST").open("rb") as manifest:
            subprocess.run([*sign, "-s", "MANIFEST.sig"], cwd=sealed_run, stdin=manifest, check=True)
    subprocess.run(["sha256sum", "--strict", "--quiet", "-c", "MANIFEST"], cwd=sealed_run, check=True)


def test_a_sealed_run_is_judged(shell: Shell, release: Path, sealed_run: Path) -> None:
    """Every test of it is still accepted, and older rules are named."""
    done = shell.pveha("judge", sealed_run)
    assert done.code == 0, done.out
    assert f"verdict: {sealed_verdict(sealed_run).upper()}" in done.out
    today = judge(read(sealed_run / "journal.jsonl")).tests
    assert sum(test.verdict == "accepted" and test.id != "gate" for test in today) >= ACCEPTED[release.name]
    assert ("\n  PASSED  " in done.out, "\n  FAILED  " in done.out) == (True, False)
    rules = rules_of(sealed_run / "journal.jsonl")
    assert (f"this run was made under rules {rules} for judging" in done.out) == (rules != RULES)


def test_a_sealed_verdict_holds_to_the_schema(sealed_run: Path) -> None:
    """Programs that read verdicts use today's schema for old ones, too."""
    validate_verdict(json.loads((sealed_run / "verdict.json").read_bytes()))


@pytest.mark.slow
def test_a_report_is_created_again(shell: Shell, sealed_run: Path) -> None:
    """Beside the sealed run, with then's and today's verdict if the rules differ."""
    done = shell.pveha("report", sealed_run, "--controls", "dora")
    assert done.code == 0, done.err
    page = (sealed_run.with_name(f"{sealed_run.name}.report") / "report.html").read_text(encoding="utf-8")
    assert (f"then “{sealed_verdict(sealed_run)}”, today" in page) == (rules_of(sealed_run / "journal.jsonl") != RULES)
    assert shell.pveha("verify", vouched_for(sealed_run), sealed_run).code == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    "release", [each for each in RELEASES if (each / "killed-run.tar.xz").exists()], ids=lambda path: path.name
)
def test_a_killed_run_gets_a_report(shell: Shell, killed_run: Path) -> None:
    assert shell.pveha("report", killed_run).code == 0
    assert "dirty" in (killed_run / "report.html").read_text(encoding="utf-8")


@one_release_by_day
@pytest.mark.slow
def test_a_sealed_run_gets_a_timestamp(shell: Shell, sealed_run: Path, tmp_path: Path) -> None:
    """Its seal stays valid."""
    authority = Authority(tmp_path / "tsa")
    with serving(authority.reply) as url:
        assert shell.pveha("timestamp", sealed_run, "--url", url, "--ca", authority.root).code == 0
    assert shell.pveha("verify", vouched_for(sealed_run), "--timestamp-ca", authority.root, sealed_run).code == 0


def judged_otherwise(run: Path) -> VerifyReport:
    """The report where today's judge gives the run's journal another verdict."""
    return verify_run(run, rejudge=lambda folder: (folder / "verdict.json").read_bytes() + b" ")


@one_release_by_day
def test_other_rules_are_no_sign_of_a_change(sealed_run: Path) -> None:
    """A release's verdict is not today's in one byte, and its folder is intact."""
    if rules_of(sealed_run / "journal.jsonl") == RULES:
        pytest.skip("this release judged by today's rules")
    report = judged_otherwise(sealed_run)
    assert report.ok, report.lines
    assert any("does not mean that anything was changed" in line for line in report.lines)


def under_todays_rules(run: Path) -> None:
    """The journal says that it was made under today's rules; everything is sealed anew."""
    prev = "0" * 64
    changed = []
    for line in read(run / "journal.jsonl"):
        data = line.data | {"rules": RULES} if line.kind == "run.open" else line.data
        new = Line(line.schema, line.seq, prev, line.mono, line.utc, line.kind, line.test, data)
        prev = digest(new.encode())
        changed.append(new.encode() + b"\n")
    (run / "journal.jsonl").write_bytes(b"".join(changed))
    (run / "MANIFEST.sig").unlink()
    (run / "allowed_signers").unlink()
    write_manifest(run)


@one_release_by_day
def test_another_verdict_by_the_same_rules_is_one(sealed_run: Path) -> None:
    """Then somebody wrote another verdict.json than the journal gives."""
    under_todays_rules(sealed_run)
    report = judged_otherwise(sealed_run)
    assert [(finding.kind, finding.path) for finding in report.findings] == [("verdict", "verdict.json")]
    assert report.lines[-1].startswith("NOT VERIFIED: ")


@one_release_by_day
@pytest.mark.parametrize("name", ["journal.jsonl", "verdict.json", "report.html"])
def test_an_old_run_that_was_changed_is_not_verified(sealed_run: Path, name: str) -> None:
    """Other rules excuse another verdict, and no other byte."""
    path = sealed_run / name
    path.write_bytes(path.read_bytes().replace(b"accepted", b"rejected", 1) + b" ")
    assert ("changed", name) in {(finding.kind, finding.path) for finding in judged_otherwise(sealed_run).findings}


@pytest.mark.parametrize("today", ["as then", "stricter"])
def test_a_sealed_run_counts_for_later_ones(
    release: Path, sealed_run: Path, monkeypatch: pytest.MonkeyPatch, today: str
) -> None:
    """With its proofs and how long its tests took, also where today's rules accept none of its tests."""
    if today == "stricter":
        if rules_of(sealed_run / "journal.jsonl") == RULES:
            pytest.skip("this release judged by today's rules")
        monkeypatch.setattr(folder, "gather", lambda lines: gather([line for line in lines if line.kind != "audit"]))
    found = earlier.history(sealed_run.parents[1], *SITES[release.name], simulated=True)
    assert found.uncounted == ()
    assert {(proof.cell.fault, proof.cell.subject) for proof in found.proofs} == PROVEN[release.name]
    assert [run.verdict for run in found.runs] == [sealed_verdict(sealed_run)]
    assert len(found.seconds) == ACCEPTED[release.name] + EVENTS[release.name]


@pytest.mark.slow
@pytest.mark.parametrize(
    "release", [each for each in RELEASES if SITES[each.name][0] == "sim-3node"], ids=lambda path: path.name
)
def test_a_killed_power_cut_is_healed(
    shell: Shell, release: Path, killed_run: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node has power again, by that version's inventory, journal and register; then nothing is left to heal."""
    for name in ("PVEHA_RUNTIME", "PVEHA_STATE"):
        monkeypatch.setenv(name, shell.environment[name])
    inventory = release / "inventories" / "sim-3node.yml"
    register = Path(shell.environment["PVEHA_STATE"]) / "open" / "sim-3node"
    entry = register / f"{hashlib.sha256(str(killed_run).encode()).hexdigest()[:16]}.json"
    register.mkdir(parents=True, mode=0o700)
    entry.write_text(json.dumps({"run_dir": str(killed_run)}) + "\n", encoding="utf-8")
    site = start(load(inventory))
    try:
        clock = site.clock()
        clock.sleep(10)
        reached = connect(site.inventory, clock)
        PowerCut("pve1").inject(Observer(reached, lambda kind, data: None))
        clock.sleep(20)
        reached.close()
        clock.close()
        truth = site.runtime / "truth.jsonl"
        assert '"command": "on"' not in truth.read_text(encoding="utf-8")
        done = shell.pveha("heal", inventory)
        assert done.code == 0, done.out + done.err
        assert done.lines[0].startswith("healing power-cut-1 (PowerCut of {'node': 'pve1'}), which was effective")
        assert done.lines[-1] == "healed: 1 run"
        assert '"command": "on"' in truth.read_text(encoding="utf-8")
        assert not list(register.iterdir())
        assert shell.pveha("heal", inventory).lines == ["nothing to heal"]
    finally:
        site.stop()
    assert read(killed_run / "journal.jsonl")[-1].data["by"] == "pveha heal"


@pytest.mark.slow
def test_a_sealed_run_is_shown_and_comes_due(shell: Shell, release: Path, sealed_run: Path) -> None:
    """On the page of all sites, with what it proved and measured."""
    inventory = Path(__file__).parents[2] / "inventories" / "sim-3node.yml"
    if SITES[release.name][0] != inventory.stem:
        inventory = unpack(release / "run.tar.xz", shell.place / "theirs") / "site.yml"
    done = shell.pveha("status", inventory, "--reports", sealed_run.parents[1], "--html")
    assert done.code == 0, done.err
    assert "Recovery after losing a node: " in done.lines[1]
    assert sealed_run.name in (sealed_run.parents[1] / "index.html").read_text(encoding="utf-8")
    if release.name in ("7ad88293", "2cbc4469", "28d8127e"):  # its run lacks nothing; see test_released_acceptances.py
        return
    due = shell.pveha("due", inventory, "--reports", sealed_run.parents[1])
    assert (due.code, due.lines[0].endswith("(SIMULATED)")) == (1, True), "it has a proof, and lacks others"
