"""Holds a run's pages against its verdict, because whoever has the key could edit them and seal the folder again."""

import html
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from pytest_pveha.base.build import is_our_code
from pytest_pveha.logbook.evidence.manifest import is_plain_file, read_as_sealed
from pytest_pveha.logbook.evidence.verify import Recomputation
from pytest_pveha.results.report.files import DRAWN_BY, environment_of, sealed_reports
from pytest_pveha.terms import words
from pytest_pveha.terms.lists import listed

_HEADLINES: Final = {
    "report.html": re.compile(r"<title>(?:SIMULATED: )?([^<]*)|<h1><span[^>]*>[^<]*</span> ([^<]*)"),
    "summary.md": re.compile(r"\A# (?:High availability of \S+: )?(.*)"),
    "junit.xml": re.compile(r'<property name="pveha\.summary" value="([^"]*)'),
    "pytest.html": re.compile(r"<p><strong>([^<]*)</strong><br>"),
}
"""Each page that states the run's verdict → where all versions have put it."""
_OURS: Final = ("report.html", "report.css", "summary.md")
"""The pages that follow from the run's other files. pytest writes the others while the tests run."""


def check_pages(folder: Path) -> Recomputation:
    """Return what comparing the pages of the run in that folder with its verdict has shown."""
    result = Recomputation()
    try:
        verdict = str(json.loads((folder / "verdict.json").read_bytes())["verdict"])
        is_ours = is_our_code(environment_of(folder, ()).get(DRAWN_BY))
        drawn = sealed_reports(folder, read_as_sealed(folder)) if is_ours else {}
    except MemoryError:
        raise
    except Exception as error:  # edited files may cause any error, and that is a finding
        return result.fails("verdict.json", f"gives no pages: {error}")
    result.says("verdict", f"the run's verdict is: {verdict}")

    for name, content in drawn.items():
        if not is_plain_file(folder / name) or (folder / name).read_bytes() != content:
            result.fails(name, "differs from what the run's verdict gives")
    if drawn and not result.findings:
        result.says("pages", f"drawn again, and the same: {listed(list(drawn))}")

    others = [name for name in _HEADLINES if name not in drawn and is_plain_file(folder / name)]
    for name in others:
        if words.word(verdict) != "accepted" and "accepted" in _stated_verdicts(folder / name):
            result.fails(name, f"says that the run was accepted, but its verdict is: {verdict}")
    if others:
        names = listed(others, len(others))
        result.says("pages", f"not drawn again, and only searched for a false “Accepted” in the headline: {names}")
    if any(name in _OURS for name in others):
        result.says("pages", "another version drew them, so compare them with the verdict above")
    return result


def _stated_verdicts(page: Path) -> Iterator[str]:
    """Yield the first word of each of the page's headlines, in lower case."""
    for headline in _HEADLINES[page.name].finditer(page.read_text("utf-8", "replace")):
        text = html.unescape("".join(filter(None, headline.groups())))
        yield re.split(r"\W", text.strip().lower())[0]
