"""A record says no more than its evidence: page one agrees with the rows behind it, and no warning is lost."""

import html
import json
import re
from collections import Counter
from collections.abc import Iterator
from math import ceil
from pathlib import Path

from tests.oracle.records import Line, seconds_of
from tests.oracle.violation import Violation

_TIME = r"((?:[\d.]+ (?:h|min|s)\b ?)+)"
_UNSETTLED = ("not proven yet", "can't be proven here", "failed")
_HARMS = {"crashes": "crash", "restarts": "clean restart", "migrations": "live migration"}


class _Record:
    """A record's page beside its JSON file."""

    def __init__(self, folder: Path) -> None:
        self.site = folder.parents[1]
        self.stored: Line = json.loads((folder / "acceptance.json").read_bytes())
        self.top, _, self.rest = (folder / "acceptance.html").read_text(encoding="utf-8").partition("</header>")
        self.text = _plain(self.top)

    def requirements(self, kind: str) -> list[Line]:
        return [row for row in self.stored["completeness"]["requirements"] if row["kind"] == kind]

    def share(self, kind: str, *states: str) -> tuple[int, int]:
        rows = self.requirements(kind)
        return sum(row["state"] in states for row in rows), len(rows)

    @property
    def booted(self) -> list[Line]:
        """The forecasts of the HA guests whose boot was timed, each with the guest's name on the page."""
        names = {row["id"]: row["name"] for row in self.requirements("guest")}
        guests = (self.stored["come_back"] or {}).get("guests", ())
        return [row | {"name": names[row["guest"]]} for row in guests if row["guest"] in names and row["boot"]]

    def table(self, title: str) -> str:
        return self.rest.partition(f"<h2>{title}</h2>")[2].partition("</table>")[0]

    def counted_tests(self) -> Iterator[Line]:
        """Yield what the sealed verdicts say about the results that count."""
        folders = {run["run"]: run["folder"] for run in self.stored["runs"]}
        fresh = [row for row in self.stored["results"] if not row["stale"]]
        for run in dict.fromkeys(row["run"] for row in fresh):
            ids = {row["id"] for row in fresh if row["run"] == run}
            for test in json.loads((self.site / folders[run] / "verdict.json").read_bytes())["tests"]:
                if test["id"].removeprefix("pytest_pveha/") in ids and not test.get("without_fault"):
                    yield test


def check(folder: Path, *, has_looked: bool) -> Iterator[Violation]:
    """Judge the record in that folder. If it ``has_looked`` at the site, today's checks replace the gate's warnings."""
    record = _Record(folder)
    for rule in (_counts, _sums, _guests, _chart, _worst_figures, _harm):
        yield from (Violation("untrue-answer", text) for text in rule(record))
    if not record.stored["relaxed"]:  # otherwise the record judges its runs by other limits than they did
        tests = [test for test in record.counted_tests() if not (has_looked and test["id"] == "gate")]
        yield from (Violation("lost-warning", text) for text in _warnings(record, tests))
        yield from (Violation("untrue-answer", text) for text in _titles(record, tests))


def _plain(markup: str) -> str:
    return " ".join(html.unescape(re.sub("<[^>]+>", " ", markup)).split())


def _counts(record: _Record) -> Iterator[str]:
    """Each "3 of 4" is that of the requirements."""
    shares = {
        r"(\d+) of (\d+) classic tests? must still be proven": record.share("test", *_UNSETTLED),
        r"Nodes tested (\d+) of (\d+)": record.share("node", "proven", "failed"),
        r"Guests proven to return (\d+) of (\d+)": record.share("guest", "proven"),
    }
    for pattern, share in shares.items():
        if (said := re.search(pattern, record.text)) and (int(said[1]), int(said[2])) != share:
            yield f"The rows have {share}, and page one says: {said[0]}"
    proven, total = record.share("guest", "proven")
    said = re.search(r"If a node fails, (?:(\d+) of )?your (\d+) HA guests are", record.text)
    if said and (int(said[1] or said[2]) > proven or int(said[2]) != total):
        yield f"{proven} of {total} guests are proven, and page one says: {said[0]}"
    states = {row["state"] for row in record.requirements("test")}
    said = re.search(r"The \w+ (applicable )?classic tests? passed", record.text)
    if said and states - {"proven", "accepted without proof"}:
        yield f"The classic tests are {sorted(states)}, and page one says: {said[0]}"


def _sums(record: _Record) -> Iterator[str]:
    """The terms on the page add up to each guest's time, and the measured failovers cover all that was measured."""
    come_back = record.stored["come_back"] or {}
    for guest in come_back.get("guests", ()):
        card = record.rest.partition(f'id="guest-{guest["guest"].replace(":", "-")}"')[2].partition("</details>")[0]
        if times := [seconds_of(time) for time in re.findall('<td class="n">([^<]*)', card)]:
            *terms, total = times
            if not sum(terms) == total == guest["expected"][1]:
                yield f"{guest['guest']} may take {guest['expected'][1]} s, and the page adds {terms} up to {total}."
    basis = _plain(record.table("How the promised time is calculated"))
    named = re.findall(rf"\({_TIME}, (?:measured|calculated)\)", basis)
    if named and sum(map(seconds_of, named)) != record.stored["answer"]["within"]:
        yield f"The record promises {record.stored['answer']['within']} s, and its terms are {named}."
    if said := re.findall(rf"A failover (?:of the CRM master )?took (?:{_TIME}to )?{_TIME}", record.rest):
        longest = max(timed["high"] for timed in come_back["failovers"].values())
        if max(seconds_of(high) for _, high in said) < longest:
            yield f"A failover took {longest} s, and the page says: {said}"


def _guests(record: _Record) -> Iterator[str]:
    """Beside a promised time, the table begins with the guests without a proof, and gives no guest too little time."""
    if not (record.stored["answer"] or {}).get("within"):
        return
    row = r'<tr><th scope="row"><a href="#([^"]*)">([^<]*)</a></th>\s*<td[^>]*><strong[^>]*>([^<]*)'
    lines = re.findall(row, record.top)
    needs = {need["id"]: need for need in record.requirements("guest")}
    unproven = [need["name"] for need in needs.values() if need["state"] != "proven"]
    if unproven and html.unescape(lines[0][1]) not in unproven:
        yield f"{unproven} have no proof, and the table begins with {lines[0][1]}."
    own = {place: within for place, _, within in lines}
    others = next((within for _, name, within in lines if name.startswith("The other ")), "0 s")
    for guest in record.booted:
        within = own.get(f"guest-{guest['guest'].replace(':', '-')}", others)
        if needs[guest["guest"]]["state"] == "proven" and seconds_of(within) < guest["expected"][1]:
            yield f"{guest['name']} may take {guest['expected'][1]} s, and the table says {within}."


def _chart(record: _Record) -> Iterator[str]:
    """A chart beside a promised time has a lane for the guest that may take longest."""
    chart = record.rest.partition('<svg class="first-failover"')[2].partition("</svg>")[0]
    guests = [guest for guest in record.booted if guest["expected"]]
    if not chart or not guests or not re.search(" back within [^.]*\\. You allow", record.text):
        return
    latest = max(ceil(guest["expected"][1]) for guest in guests)
    slowest = [guest["name"] for guest in guests if ceil(guest["expected"][1]) == latest]
    lanes = [html.unescape(label).removesuffix("…") for label in re.findall(">([^<]+)</text>", chart)]
    if not any(name.startswith(lane) for name in slowest for lane in lanes):
        yield f"{slowest} may take {latest} s, and the chart has only {lanes}."


def _worst_figures(record: _Record) -> Iterator[str]:
    """A proven classic test shows the worst figure of its proofs."""
    for row in record.stored["classic"]:
        results = record.top.partition('<ul class="sheet-results">')[2]
        shown = _plain(results.partition(f">{row['name']}<")[2].partition("</li>")[0])
        claim = row["claim"]
        if row["shown"] != "accepted" or claim is None or claim["verdict"] != "accepted" or claim["high"] is None:
            continue
        proofs = [proof for proof in record.stored["proofs"] if proof["requirement"] == row["id"]]
        alike = [proof["claim"] for proof in proofs if (proof["claim"] or {}).get("measure") == claim["measure"]]
        if worse := [other["high"] for other in alike if (other["high"] or 0) > claim["high"]]:
            yield f"{row['name']} has proofs with {worse}, and shows {claim['high']}."
        said = re.search(f"(?:back after|restored in|writes stalled for) (?:at most )?{_TIME}", shown)
        rounding = 1 if claim["high"] < 3600 else 60
        if said and not claim["low"] - rounding <= seconds_of(said[1]) <= claim["high"] + rounding:
            yield f"{row['name']} took {claim['low']} to {claim['high']} s, and page one says: {said[0]}"


def _harm(record: _Record) -> Iterator[str]:
    """The crashes, restarts and migrations of production are the sums of the runs' rows."""
    line = re.search(r"<dt>Production during the tests</dt><dd><strong>(.*?)</strong>", record.top)
    for key, noun in _HARMS.items():
        total = sum(row[key] - (row.get("by_others") or {}).get(key, 0) for row in record.stored["stops"])
        said = re.search(rf"(\d+) {noun}", line[1]) if line else None
        if (int(said[1]) if said else 0) != total:
            yield f"The runs have {total} {key}, and page one says: {line and line[1]}"


def _warnings(record: _Record, tests: list[Line]) -> Iterator[str]:
    """Each warning of a result that counts is in the file and on the page, with its subject."""
    kept = {(row["code"], row["subject"] or row["headline"]) for row in record.stored["warnings"]}
    printed = _plain(record.table("Warnings"))
    for test in tests:
        for found in test["findings"]:
            if found["level"] != "warning":
                continue
            names = re.findall(r"^[\w:.-]+$", found["subject"])  # the page rewords anything but a plain name
            is_printed = all(word in printed for word in (found["code"], *names))
            if (found["code"], found["subject"] or found["headline"]) not in kept or not is_printed:
                yield f"{test['id']} warns, and the record doesn't: {found['headline']}"


def _titles(record: _Record, tests: list[Line]) -> Iterator[str]:
    """The title of a test that warned, or that had a figure without a limit, isn't printed as its result."""
    passed = [test for test in tests if "::" in test["id"] and test["verdict"] == "accepted" and test["title"]]
    printed = [_plain(cell) for cell in re.findall('<th scope="row">(?:<a [^>]*>)?([^<]*)', record.table("Tests"))]
    titles = Counter(test["title"] for test in passed if not _has_held(test))
    for title, doubtful in titles.items():
        function = next(test["id"] for test in passed if test["title"] == title).partition("::")[2].partition("[")[0]
        rows = [row for row in record.stored["results"] if f"::{function}[" in f"{row['id']}["]
        if printed.count(title) > len(rows) - doubtful:
            yield f"A test warned or had no limit, and the record attests: {title}"


def _has_held(test: Line) -> bool:
    lacks_a_limit = any(claim["low"] is not None and claim["objective"] is None for claim in test["claims"])
    return not lacks_a_limit and all(found["level"] != "warning" for found in test["findings"])
