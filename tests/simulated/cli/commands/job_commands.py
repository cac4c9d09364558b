"""The commands of the Jenkinsfile and of the systemd service, to be run without either."""

import re
import shlex
from pathlib import Path
from string import Template
from xml.etree import ElementTree

from tests.simulated.cli.commands.cli_kit import ROOT

JENKINS, HEAL = re.findall(r"'(?:exec )?(pveha \w+ \".+?)'", (ROOT / "Jenkinsfile").read_text())
(SYSTEMD,) = re.findall(r"^Exec\w+=(pveha .+)", (ROOT / "systemd" / "pveha.service").read_text(), re.MULTILINE)
FOLDER = "pveha-job"


def arguments(command: str, **variables: str) -> list[str]:
    """Return the words after ``pveha``."""
    return shlex.split(Template(command).substitute(variables))[1:]


def status(place: Path) -> str:
    return (place / FOLDER / "status").read_text().strip()


def mail(place: Path) -> str:
    """Return the subject, and below it the text."""
    return (place / FOLDER / "subject.txt").read_text() + (place / FOLDER / "mail.txt").read_text()


def failures(place: Path) -> list[str | None]:
    """Return the names of the failed cases in the job's JUnit file."""
    return [case.get("name") for case in ElementTree.parse(place / FOLDER / "junit.xml").iterfind(".//*[failure]")]


def pages(place: Path) -> list[str]:
    """Return the names of the job's pages, after checking that each of their links leads to one of its files."""
    found = sorted((place / FOLDER / "pages").rglob("*.html"))
    for page in found:
        for link in re.findall(r'href="([^"#:]+)["#]', page.read_text()):
            assert (page.parent / link).is_file(), f"{page} links to {link}"
    return sorted(page.name for page in found)
