"""The Jenkinsfile, played by Debian's Groovy, which is of the same line (2.4) as Jenkins' own."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.daemons

ROOT = Path(__file__).parents[2]
BERLIN = "node pveha-berlin/lock cluster-berlin/secrets 2: "


def play(breaks: bool, **codes: object) -> list[str]:
    """What the pipeline does on berlin if these scripts end with these codes."""
    java = shutil.which("java")
    if java is None or shutil.which("groovy") is None:
        pytest.skip("groovy and java are not installed: python3 tests/daemons/packages.py")
    words = [str(breaks).lower(), *(f"{script}={code}" for script, code in codes.items())]
    done = subprocess.run(
        ["groovy", str(Path(__file__).with_name("jenkins.groovy")), str(ROOT / "Jenkinsfile"), *words],
        env={**os.environ, "JAVA_HOME": str(Path(java).resolve().parents[1])},
        capture_output=True,
        text=True,
        check=True,
    )
    berlin = [line for line in done.stdout.splitlines() if "berlin" in line]
    hamburg = [line for line in done.stdout.splitlines() if "hamburg" in line]
    assert [line.replace("hamburg", "berlin") for line in hamburg] == berlin, "every site gets the same"
    return [line.removeprefix(BERLIN) for line in berlin]


def test_a_nightly_build_only_reads() -> None:
    """It holds the cluster's lock meanwhile, and keeps the evidence."""
    assert play(False) == [
        "node pveha-berlin: sh . jenkins/prepare.sh",
        "sh . jenkins/readiness.sh",
        "junit",
        "archive",
    ]


def test_nothing_is_broken_without_an_approval_that_holds_no_lock() -> None:
    """The plan comes first, then the question outside of lock and node."""
    done = play(True)
    asked = done.index(": input Break this on berlin?")
    assert "sh . jenkins/plan.sh" in done[:asked]
    assert "sh . jenkins/destructive.sh" in done[asked:]
    assert "sh . jenkins/heal.sh" not in done


@pytest.mark.parametrize(
    ("codes", "told", "ended"),
    [
        ({"destructive": 1}, [], "the destructive run ended with exit code 1"),
        ({"destructive": 6}, ["unstable berlin: the destructive run couldn't prove everything"], ""),
        ({"destructive": 9}, ["unstable berlin: accepted, but worse than the last accepted run"], ""),
        ({"destructive": 7}, ["mail ha-on-call@example.org"], "the site isn't as it was before the destructive run"),
        ({"destructive": "aborted"}, ["sh . jenkins/heal.sh"], "aborted"),
        ({"destructive": 137}, ["sh . jenkins/heal.sh"], "the destructive run ended with exit code 137"),
        ({"destructive": "aborted", "heal": 7}, ["sh . jenkins/heal.sh", "mail ha-on-call@example.org"], "aborted"),
    ],
)
def test_each_exit_code_has_its_result(codes: dict[str, object], told: list[str], ended: str) -> None:
    """6 is unstable, 7 alerts a person, and whatever didn't end by itself is healed. The evidence is always kept."""
    done = play(True, **codes)
    after = done[done.index("sh . jenkins/destructive.sh") + 1 :]
    assert after[: len(told)] == told
    assert after[len(told) : len(told) + 2] == ["junit", "archive"]
    assert [line.partition(" ended: ")[2].removeprefix("berlin: ") for line in after[len(told) + 2 :]] == [
        ended
    ] * bool(ended)


def test_the_run_has_the_commit_and_the_plan_that_were_approved() -> None:
    """Commits that are pushed meanwhile aren't used, and nothing is broken if today's plan has more."""
    done = play(True)
    assert [line for line in done if " at commit" in line] == []
    assert done[-5:-2] == [
        "write the plan to plan-approved.json",
        "sh . jenkins/approved.sh",
        "sh . jenkins/destructive.sh",
    ]
    assert "sh . jenkins/destructive.sh" not in play(True, approved=1)


def test_a_lost_agent_alerts_a_person() -> None:
    """Nothing can be healed or archived there."""
    assert play(True, destructive="lost")[-3:] == [
        "sh . jenkins/destructive.sh",
        "mail ha-on-call@example.org",
        "berlin ended: the agent is offline",
    ]


def test_a_site_that_is_not_ready_is_not_asked_about() -> None:
    """A build that failed its readiness ends there."""
    done = play(True, readiness=1)
    assert done[-1] == "berlin ended: berlin: the readiness ended with exit code 1"
    assert not any("input" in line for line in done)


def test_every_script_is_there() -> None:
    """The scripts that the Jenkinsfile and its scripts name, and no others."""
    texts = [path.read_text() for path in (ROOT / "Jenkinsfile", *ROOT.glob("jenkins/*.sh"))]
    named = set(re.findall(r"(?:\.|python) (jenkins/\w+\.\w+)", "".join(texts)))
    assert named == {str(path.relative_to(ROOT)) for path in (ROOT / "jenkins").iterdir()}
