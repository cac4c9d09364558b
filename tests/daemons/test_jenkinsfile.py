"""The Jenkinsfile, played by Debian's Groovy, which is of the same line (2.4) as Jenkins' own."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.daemons

ROOT = Path(__file__).parents[2]
PVEHA = """#!/bin/sh
# Ends with the code in the variable of its command, and writes the folders that WRITES names.
eval "code=\\${$1:-0}"
sleep 0.05
write() { mkdir -p "$REPORTS/prod/$1" && echo "$3" >"$REPORTS/prod/$1/$2"; }
case "$1 $WRITES" in
    run*journal*) write 2027-new journal.jsonl; write 2027-new report.html; write 2027-new summary.md "the summary" ;;
esac
[ "$1" != run ] || [ -z "$NIGHTS" ] || write 2027-new environment.json "  \\"nights_left\\": $NIGHTS,"
case "$1 $WRITES" in
    acceptance*unchanged) ;;
    run*record* | acceptance*) write acceptance/2027-new acceptance.json; echo "what is lacking" ;;
esac
exit "$code"
"""
"""Stands in for the command; tests/simulated/cli/commands/test_job.py runs the real one."""

RUN = ["archive: journal.jsonl", "archive: report.html", "archive: summary.md"]
RECORD = ["archive: acceptance.json"]
BOTH = ["junit", *RUN, *RECORD, "link: prod/2027-new/report.html"]
WITH_NIGHTS = ["junit", "archive: environment.json", *BOTH[1:]]
UNDER_WAY = "under way, nights left: 12"
NOT_PROVEN = "not proven, or the record is incomplete"
HEAL = "If a fault may still be active, run: pveha heal prod.yml"
UNTOUCHED = "Nothing was touched. Correct that, and build the job again. The build has the log:"
NO_CREDENTIAL = "not started, because the credential pveha-token, pveha-bmc or pveha-signing-key is missing"


def mail(subject: str, first_line: str) -> str:
    return f"mail: HA test of prod.yml: {subject} / {first_line}"


@pytest.mark.parametrize(
    ("pveha", "noticed"),
    [
        ({"WRITES": "journal record"}, ["run", *BOTH, "passed: accepted"]),
        (
            {"WRITES": "unchanged"},
            ["run", "acceptance", "link: prod/acceptance/2026-old/acceptance.html", "passed: nothing was due"],
        ),
        ({"run": "1", "WRITES": "journal record"}, ["run", *BOTH, mail("REJECTED", "the summary"), "failed"]),
        (
            {"run": "9", "WRITES": "journal record"},
            [
                *("run", *BOTH),
                mail("accepted, but worse than the last accepted run", "the summary"),
                "passed: accepted, but worse than the last accepted run",
            ],
        ),
        (
            {"run": "6"},
            ["run", "acceptance", *RECORD, mail("no test ran, and a person must act", "what is lacking"), "failed"],
        ),
        (
            {"run": "6", "WRITES": "journal record", "NIGHTS": "12"},
            ["run", *WITH_NIGHTS, mail(UNDER_WAY, "the summary"), f"passed: {UNDER_WAY}"],
        ),
        (
            {"run": "6", "WRITES": "journal record", "NIGHTS": "0"},
            ["run", *WITH_NIGHTS, mail(NOT_PROVEN, "the summary"), "failed"],
        ),
        (
            {"run": "6", "acceptance": "1", "WRITES": "journal", "NIGHTS": "2"},
            ["run", "acceptance", *WITH_NIGHTS, mail(NOT_PROVEN, "the summary"), "failed"],
        ),
        (
            {"acceptance": "1"},
            ["run", "acceptance", *RECORD, mail("no valid record (exit code 1)", "what is lacking"), "failed"],
        ),
        ({"missing": "pveha-bmc"}, [mail(NO_CREDENTIAL, UNTOUCHED), "failed"]),
        (
            {"missing": "pveha"},
            [mail("not started, because the command pveha is not on the agent's PATH", UNTOUCHED), "failed"],
        ),
        (
            {"run": "7", "WRITES": "journal"},
            ["run", "acceptance", *BOTH, mail("THE SITE IS NOT HEALED", "the summary"), "failed"],
        ),
        (
            {"run": "137", "WRITES": "journal"},
            ["run", "heal", "acceptance", *BOTH, mail("did not finish (exit code 137)", "the summary"), "failed"],
        ),
        ({"run": "200"}, ["run", "heal", mail("did not finish, and the cluster is healed", HEAL), "failed"]),
        ({"run": "200", "heal": "6"}, ["run", *["heal"] * 40, mail("THE SITE MAY NOT BE HEALED", HEAL), "failed"]),
        ({"run": "201"}, ["run", mail("THE SITE MAY NOT BE HEALED", HEAL), "failed"]),
        (
            {"agent": "offline"},
            [mail("not started, because no agent with the label pveha was free", UNTOUCHED), "failed"],
        ),
    ],
)
def test_a_build_tells_what_it_did(tmp_path: Path, pveha: dict[str, str], noticed: list[str]) -> None:
    """It archives no older run. What didn't end by itself is healed, and a person learns of each failure."""
    java = shutil.which("java")
    if java is None or shutil.which("groovy") is None:
        pytest.skip("groovy and java are not installed: python3 tests/daemons/packages.py")
    older = tmp_path / "pveha-reports" / "ha" / "prod" / "prod" / "2026-old"
    record = older.parent / "acceptance" / older.name
    for folder in (older, record, tmp_path / "bin", tmp_path / "workspace"):
        folder.mkdir(parents=True)
    (older / "journal.jsonl").touch()
    (older / "environment.json").write_text('{"nights_left": 3}')
    (record / "acceptance.html").touch()
    if pveha.get("missing") != "pveha":
        (tmp_path / "bin" / "pveha").write_text(PVEHA)
        (tmp_path / "bin" / "pveha").chmod(0o755)
    without_ours = [folder for folder in os.get_exec_path() if not Path(folder, "pveha").exists()]
    places = {
        "HOME": str(tmp_path),
        "JAVA_HOME": str(Path(java).resolve().parents[1]),
        "PATH": os.pathsep.join([str(tmp_path / "bin"), *without_ours]),
    }
    files = [Path(__file__).with_name("jenkins.groovy"), ROOT / "Jenkinsfile", tmp_path / "workspace"]
    done = subprocess.run(
        ["groovy", *map(str, files), f"agent={pveha.get('agent')}", f"missing={pveha.get('missing')}"],
        env={**os.environ, **places, **pveha},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout.splitlines() == noticed, done.stderr
