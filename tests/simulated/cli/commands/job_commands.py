"""The commands of the Jenkinsfile and of the systemd service, to be run without either."""

import os
import re
import subprocess
import sys
from pathlib import Path

from tests.simulated.cli.commands.cli_kit import ROOT, Shell


def commands_of(jenkinsfile: Path) -> list[str]:
    """Return its commands for the run, the record and the heal."""
    return re.findall(r"exitCode\('(.+?)'\)", jenkinsfile.read_text())


JENKINS = commands_of(ROOT / "Jenkinsfile")
SYSTEMD = re.findall(r"^Exec\w+=(.+)", (ROOT / "systemd" / "pveha.service").read_text(), re.MULTILINE)
"""Run and record."""


def begin(shell: Shell, command: str, log: Path) -> subprocess.Popen[bytes]:
    """Start the command without a terminal, and with buffered output."""
    environment = {**shell.environment, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    environment.pop("PYTHONUNBUFFERED", None)
    with log.open("ab") as file:
        return subprocess.Popen(
            ["sh", "-ec", command],
            cwd=shell.place,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=file,
            stderr=file,
            start_new_session=True,
        )
