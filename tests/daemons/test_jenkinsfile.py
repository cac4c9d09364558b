"""The Jenkinsfile, played by Debian's Groovy, which is of the same line (2.4) as Jenkins' own."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.daemons

ROOT = Path(__file__).parents[2]
PVEHA = """#!/bin/sh
# Names its command and its secrets, leaves the folder of a job with STATUS, and ends with the code of its command.
echo $1 $KEY $PVEHA_TOKEN_SECRET $PVEHA_BMC_PASSWORD
mkdir -p pveha-job/pages && cd pveha-job
echo "$STATUS" >status; echo "the subject" >subject.txt; echo "the text" >mail.txt; echo new >junit.xml
: >pages/index.html
eval "exit \\${$1:-0}"
"""
"""Stands in for the command; tests/simulated/cli/commands/test_job.py runs the real one."""

RUN = "run pveha-signing-key pveha-token"
HEAL = "heal pveha-signing-key pveha-token"
KEPT = ["archive: index.html junit.xml mail.txt status subject.txt", "junit: new"]
MAIL = "mail: the subject / the text"
HEALED = "mail: the subject / The build has healed the cluster since this was written."
NO_RESULT = (
    "mail: HA test: the build has no result / Its log says why. "
    "If the agent was lost during a test, run `pveha heal` with the inventory."
)
WITH_BMC = {"CHECKED_OUT": "password: env:PVEHA_BMC_PASSWORD"}


@pytest.mark.parametrize(
    ("pveha", "noticed"),
    [
        ({"STATUS": "stable", "missing": "pveha-bmc"}, [RUN, *KEPT, "stable"]),
        ({"STATUS": "unstable", "run": "9", **WITH_BMC}, [f"{RUN} pveha-bmc", *KEPT, MAIL, "unstable"]),
        ({"STATUS": "failed", "run": "1"}, [RUN, *KEPT, MAIL, "failed"]),
        ({"STATUS": "unfinished", "run": "200"}, [RUN, HEAL, *KEPT, HEALED, "failed"]),
        ({"STATUS": "unfinished", "run": "137", "heal": "6"}, [RUN, *[HEAL] * 40, *KEPT, MAIL, "failed"]),
        ({"STATUS": "unfinished", "run": "201"}, [RUN, NO_RESULT, "failed"]),
        ({"missing": "pveha"}, [NO_RESULT, "failed"]),
        ({"agent": "offline"}, [NO_RESULT, "failed"]),
    ],
    ids=["no BMC", "unstable", "failed", "aborted", "killed", "agent lost", "no command", "no agent"],
)
def test_a_build_tells_what_it_did(tmp_path: Path, pveha: dict[str, str], noticed: list[str]) -> None:
    """An earlier build's folder doesn't count. An unfinished job is healed, and a person learns of each failure."""
    java = shutil.which("java")
    if java is None or shutil.which("groovy") is None:
        pytest.skip("groovy and java are not installed: python3 tests/daemons/packages.py")
    earlier = tmp_path / "workspace" / "pveha-job"
    earlier.mkdir(parents=True)
    for name in ("status", "subject.txt", "mail.txt", "junit.xml"):
        (earlier / name).write_text("stable")
    (tmp_path / "bin").mkdir()
    if pveha.get("missing") != "pveha":
        (tmp_path / "bin" / "pveha").write_text(PVEHA)
        (tmp_path / "bin" / "pveha").chmod(0o755)
    without_ours = [folder for folder in os.get_exec_path() if not Path(folder, "pveha").exists()]
    places = {
        "HOME": str(tmp_path),
        "JAVA_HOME": str(Path(java).resolve().parents[1]),
        "JAVA_OPTS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",  # for so short a program, that saves CPU time
        "PATH": os.pathsep.join([str(tmp_path / "bin"), *without_ours]),
        "CHECKED_OUT": "nodes: {}",
    }
    files = [Path(__file__).with_name("jenkins.groovy"), ROOT / "Jenkinsfile", earlier.parent]
    done = subprocess.run(
        ["groovy", *map(str, files), f"agent={pveha.get('agent')}", f"missing={pveha.get('missing')}"],
        env={**os.environ, **places, **pveha},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout.splitlines() == noticed, done.stderr
