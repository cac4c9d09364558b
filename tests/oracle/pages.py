"""Every page that a command writes gives the same answer: terminal, report, summary, JUnit, record and index."""

import html
import json
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from math import ceil
from pathlib import Path
from xml.etree import ElementTree

from tests.oracle import page_one
from tests.oracle.records import seconds_of
from tests.oracle.violation import Violation

_ROWS = 25
_COLUMNS = 80
_SECTION = re.compile(r"^=+ (results|acceptance record) =+$", re.MULTILINE)
_CONTROL = re.compile(r"\x1b(\[[\d;?]*[A-Za-z]|[78D])|\r")
_QUOTES = re.compile("[`“”]")


@dataclass(frozen=True)
class Page:
    """What one page says. None means that a page of its kind doesn't say it."""

    name: str
    title: str
    answer: str
    results: dict[str, str] | None = None
    """Classic test → its result."""


def check(sealed: Collection[Path], words: Sequence[str], output: str, *, healthy: bool) -> Iterator[Violation]:
    """Compare the pages in the folders that the command has sealed."""
    output = _CONTROL.sub("", output)
    runs = [folder for folder in sealed if (folder / "summary.md").is_file() and (folder / "report.html").is_file()]
    records = [folder for folder in sealed if (folder / "acceptance.html").is_file()]
    for run in runs:
        yield from _within_a_run(run)
    for record in records:
        yield from _covers_whom_it_says(record)
        yield from page_one.check(record, has_looked="--no-connect" not in words)
    if len(runs) != 1 or not _SECTION.search(output) or "\nverdict: " not in output:
        return
    link = re.search(r'href="(\.\./acceptance/[^"#]+)"', _read(runs[0] / "report.html"))
    if link is None or not records:
        yield from _on_the_terminal(_html(runs[0] / "report.html"), output)
        return
    record = _html(records[-1] / "acceptance.html")
    if (runs[0] / link[1]).resolve() != (records[-1] / "acceptance.html").resolve():
        yield _differ(f"The report links to {link[1]}, and its record is in {records[-1]}.")
    yield from _on_the_terminal(record, output)
    yield from _in_the_index(record, runs[0].parents[1] / "index.html")
    yield from _run_and_record(runs[0], records[-1], healthy=healthy)
    if healthy and not any(word.startswith(("-v", "--verbose")) for word in words):
        yield from _fits_a_screen(output)


def _differ(text: str) -> Violation:
    return Violation("pages-differ", text)


# --- reading


def _read(path: Path) -> str:
    return path.read_text(encoding="utf-8")


def _plain(markup: str) -> str:
    without_signs = re.sub(r'<span[^>]*aria-hidden="true">.</span>', "", markup)
    return " ".join(html.unescape(re.sub("<[^>]+>", " ", without_signs)).split())


def _first(pattern: str, text: str) -> str:
    found = re.search(pattern, text, re.DOTALL | re.MULTILINE)
    return found[1] if found else ""


def _html(path: Path) -> Page:
    top = _read(path).partition("</header>")[0]
    rows = re.findall(r'<li><span class="first-name">(.*?)</span> <span class="first-word[^>]*>(.*?)</span>\n', top)
    title = _plain(_first("<h1>(.*?)</h1>", top))
    answer = _plain(_first('<p class="first-lead">(.*?)</p>', top))
    return Page(path.name, title, answer, {_plain(name): _plain(word) for name, word in rows})


def _markdown(path: Path) -> Page:
    text = re.sub(r"\\(.)", r"\1", _read(path))
    rows = re.findall(r"^\| ([^|]+) \| ([^|]+) \|", text.partition("| --- | --- | --- | --- |")[2], re.MULTILINE)
    answer = _first(r"\A[^\n]*\n\n\*\*(.*?)\*\*", text)
    return Page(path.name, _first("^# (.*?): ", text), " ".join(answer.split()), dict(rows))


def _junit(path: Path) -> Page | None:
    """A run that crashed has none, or one without our summary."""
    if not path.is_file():
        return None
    values = {item.get("name"): item.get("value", "") for item in ElementTree.parse(path).iter("property")}
    if "pveha.summary" not in values:
        return None
    answer = " ".join(values.get("pveha.answer", "").split())
    return Page(path.name, values["pveha.summary"].partition(". ")[0], answer)


# --- comparing


def _compare(page: Page, other: Page, *parts: str) -> Iterator[Violation]:
    for part in parts:
        first = getattr(page, part)
        second = getattr(other, part)
        if None not in (first, second) and first != second:
            yield _differ(f"{page.name} says {first!r}, and {other.name} says {second!r}.")


def _within_a_run(run: Path) -> Iterator[Violation]:
    report = _html(run / "report.html")
    for page in filter(None, [_markdown(run / "summary.md"), _junit(run / "junit.xml")]):
        yield from _compare(report, page, "title", "answer", "results")
    verdict = json.loads(_read(run / "verdict.json"))["verdict"]
    if report.title.startswith("Accepted") != (verdict.startswith("accepted") and not _leaves_its_record_open(run)):
        yield _differ(f"The report says {report.title}, and the verdict is {verdict}.")


def _leaves_its_record_open(run: Path) -> bool:
    environment = json.loads(_read(run / "environment.json"))
    completeness = environment.get("completeness")
    return bool(environment.get("record") and completeness) and not completeness["complete"]


def _on_the_terminal(page: Page, output: str) -> Iterator[Violation]:
    summary = " ".join(_SECTION.split(output)[-1].split())
    if "verdict: " not in summary:  # the record couldn't be written
        return
    if page.answer not in summary:
        yield _differ(f"The terminal doesn't end with the answer of {page.name}: {page.answer}")
    if re.search("^record: ", _SECTION.split(output)[-1], re.MULTILINE):  # the verdict is the run's; see one_story.py
        if f"record: {page.title}. " not in summary or "verdict: ACCEPTED" in summary:
            yield _differ(f"The terminal's lines about record and run don't fit {page.name}: {page.title}.")
    elif ("verdict: ACCEPTED" in summary) != page.title.startswith("Accepted"):
        yield _differ(f"The terminal's verdict isn't that of {page.name}: {page.title}.")


def _in_the_index(record: Page, index: Path) -> Iterator[Violation]:
    cells = [_plain(cell) for cell in re.findall('<td data-th="Acceptance">(.*?)</td>', _read(index), re.DOTALL)]
    wanted = _QUOTES.sub("", f"{record.title} {record.answer}".strip())
    if not any(_QUOTES.sub("", cell).startswith(wanted) for cell in cells):
        yield _differ(f"The record says {record.title}. {record.answer} The index says {cells}.")


def _states(document: Path) -> dict[str, str]:
    completeness = json.loads(_read(document)).get("completeness") or {"requirements": []}
    return {requirement["id"]: requirement["state"] for requirement in completeness["requirements"]}


def _proven(states: dict[str, str]) -> set[str]:
    return {name for name, state in states.items() if state == "proven"}


def _run_and_record(run: Path, folder: Path, *, healthy: bool) -> Iterator[Violation]:
    """Only after a mishap may the record know more than the run, which judges its folder before the seal."""
    report = _html(run / "report.html")
    record = _html(folder / "acceptance.html")
    states = _states(folder / "acceptance.json")
    if _proven(_states(run / "environment.json")) != _proven(states):
        if healthy:
            yield _differ(f"The run has {_states(run / 'environment.json')}, and its record has {states}.")
        return
    for test, result in (report.results or {}).items():
        in_record = (record.results or {}).get(test)
        if in_record is not None and (result == "passed") != (in_record == "passed"):
            yield _differ(f"{test} is {result} in the run, and {in_record} in its record.")
    if report.title == "Accepted" and set(states.values()) == {"proven"}:
        yield from _compare(report, record, "title", "answer")


def _covers_whom_it_says(folder: Path) -> Iterator[Violation]:
    """A promised time holds for each proven guest, and "your guests" leaves none out."""
    answer = _html(folder / "acceptance.html").answer
    record = json.loads(_read(folder / "acceptance.json"))
    promised = _first(r" back within (.*?)\. You allow", answer)
    if not promised:
        return
    states = _states(folder / "acceptance.json")
    guests = record["come_back"]["guests"]
    proven = [guest for guest in guests if states.get(guest["guest"]) == "proven"]
    if late := [guest["guest"] for guest in proven if guest["expected"][1] > seconds_of(promised)]:
        yield Violation("untrue-answer", f"{late} may take longer than this says: {answer}")
    if "If a node fails, your guests are " in answer and len(proven) < len(guests):
        yield Violation("untrue-answer", f"Only {len(proven)} of {len(guests)} guests are proven: {answer}")
    if "failed" in states.values():
        yield Violation("untrue-answer", f"Something has failed, and the record still promises: {answer}")


def _fits_a_screen(output: str) -> Iterator[Violation]:
    lines = _SECTION.split(output)[-1].strip().splitlines()
    rows = 1 + sum(max(1, ceil(len(line) / _COLUMNS)) for line in lines)
    if rows > _ROWS:
        yield Violation("long-summary", f"The terminal's summary takes {rows} rows of {_COLUMNS} columns.")
