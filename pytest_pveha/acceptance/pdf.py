"""acceptance.pdf. ReportLab draws it, because it needs no library of the system, unlike the report's WeasyPrint."""

from __future__ import annotations

import io
from collections.abc import Iterator, Sequence
from functools import cache
from html import escape
from typing import Any, Final

from reportlab import platypus
from reportlab.graphics import shapes
from reportlab.lib.colors import HexColor
from reportlab.lib.pagesizes import A4
from reportlab.lib.styles import ParagraphStyle
from reportlab.pdfbase import pdfmetrics, ttfonts

from pytest_pveha.acceptance.document import BEFORE_YOU_SIGN, RESULT, SIMULATED, AcceptanceDocument, RecordTable
from pytest_pveha.results.report import results, words
from pytest_pveha.results.report.power_cut import LossTimeline
from pytest_pveha.results.report.summary import COVERS, NEXT, Summary
from pytest_pveha.terms.completeness import NextStep

MOST_PAGES: Final = 4

_MARGIN: Final = 42
_WIDTH: Final = A4[0] - 2 * _MARGIN
_HEIGHT: Final = A4[1] - 2 * _MARGIN
_INK, _SOFT, _LINE, _OPEN = "#1c2128", "#57606a", "#c5ccd3", "#7a5600"
_COLOURS: Final = {results.PROVEN: "#17704a", results.FAILED: "#b3261e", results.NO_RESULT: _SOFT}
_BARS: Final = {"stage": "#4a86c5", "allowed": _LINE, "accepted": "#4f9f7a", "rejected": "#d0483f"}
_RULED: Final = ("LINEBELOW", (0, 0), (-1, -1), 0.4, _LINE)
_SHORT: Final = 6
"""A table with so few rows, such as that of the classic tests, isn't treated as background."""
_BODY: Final = 9.0
_SIZE, _PADDING = 7.5, 2
_AROUND: Final = 53
"""The height of a table's title, head and last line."""


def pdf(document: AcceptanceDocument, footer: str) -> bytes:
    """Return page one, and as many rows of each table as fit on the other pages."""
    room = (MOST_PAGES - 1) * _HEIGHT - _AROUND * len(document.tables)
    while True:
        content, pages = _laid_out(document, footer, _fitting(document.tables, room))
        if pages <= MOST_PAGES:
            return content
        room -= _HEIGHT / 8  # page breaks waste some


def _fitting(tables: Sequence[RecordTable], room: float) -> list[int]:
    """Return how many rows of each table fit into that height. Tables take turns, and background gets every fourth."""
    turns = sorted(
        (place * (4 if table.background and len(table.rows) > _SHORT else 1), number)
        for number, table in enumerate(tables)
        for place in range(len(table.rows))
    )
    counts = [0] * len(tables)
    for _, number in turns:
        table = tables[number]
        row = _grid([_cells(table, table.rows[counts[number]], _SIZE)], list(table.columns.values()), _PADDING)
        room -= row.wrap(_WIDTH, _HEIGHT)[1]
        if room < 0:
            break
        counts[number] += 1
    return counts


def _laid_out(document: AcceptanceDocument, footer: str, counts: Sequence[int]) -> tuple[bytes, int]:
    def foot(canvas: Any, layout: Any) -> None:
        line = _text(f"{'SIMULATED · ' * document.summary.simulated}Page {layout.page} · {footer}", 6.5, _SOFT)
        line.wrap(_WIDTH, _MARGIN)
        line.drawOn(canvas, _MARGIN, _MARGIN / 2)

    story = [platypus.KeepInFrame(_WIDTH, _HEIGHT, _first_page(document), mode="shrink"), platypus.PageBreak()]
    for table, count in zip(document.tables, counts, strict=True):
        rows = table.rows[:count]
        story += [platypus.CondPageBreak(70), _heading(table.title), _table(table, rows, _SIZE, _PADDING)]
        if rest := len(table.rows) - len(rows):
            story.append(_text(f"… and {rest} more in acceptance.html, which has the same seal.", _SIZE, bold=True))
    file = io.BytesIO()
    frame = platypus.Frame(_MARGIN, _MARGIN, _WIDTH, _HEIGHT, 0, 0, 0, 0)
    pages = [platypus.PageTemplate(frames=[frame], onPage=foot)]
    about = {"title": document.summary.subject, "author": "", "subject": "", "creator": "pytest-pveha", "lang": "en"}
    layout = platypus.BaseDocTemplate(file, pagesize=A4, pageTemplates=pages, **about)
    layout.build(story)
    return file.getvalue(), layout.page


def _first_page(document: AcceptanceDocument) -> list[Any]:
    summary = document.summary
    scope = [
        [_text(fact.label, _BODY), [_text(fact.value, _BODY, bold=True), *_small(fact.note)]] for fact in summary.scope
    ]
    facts = " · ".join(f"{name}: {text}" for name, text in summary.facts.items())
    page = [
        *([_text(SIMULATED, 9, _OPEN, bold=True, spaceAfter=6)] if summary.simulated else []),
        _text(summary.subject, 12, bold=True),
        _text(words.short(facts, 400), 8, _SOFT),
        _text(summary.title, 22, _colour(summary.word), bold=True, spaceBefore=10, spaceAfter=2),
        _text(summary.sentence, 11.5),
        *([_heading(COVERS), _grid(scope, (28, 72), 2, _RULED)] if scope else []),
        _heading(NEXT),
        *_next(summary),
        _heading("What was measured"),
        *_measured(summary),
        *([_heading(summary.timeline.title), _timeline(summary.timeline)] if summary.timeline else []),
        *([_heading(BEFORE_YOU_SIGN)] if summary.notes else []),
        *(_text(words.short(note, 320), 8, bulletText="•", leftIndent=9, spaceAfter=1) for note in summary.notes),
        _text(document.attestation, _BODY, bold=True, spaceBefore=10),
    ]
    lines = [("LINEABOVE", (column, 0), (column, 0), 0.6, _INK) for column in (0, 2, 4)]
    for role, name in document.signers.items():
        labels = (f"{role}: {name or 'name'}", "", "Place and date", "", "Signature")
        cells = [_text(label, 8, _SOFT) for label in labels]
        page += [platypus.Spacer(0, 28), _grid([cells], (36, 3, 24, 3, 34), 2, *lines)]
    return page


def _next(summary: Summary) -> Iterator[Any]:
    steps = [*(NextStep(words.joined(*pair), ()) for pair in summary.remedies()), *summary.steps]
    for number, step in enumerate(steps, start=1):
        bullet, indent = (f"{number}.", 14) if steps[1:] else (None, 0)
        yield _text(step.text, _BODY, bulletText=bullet, bulletFontSize=_BODY, leftIndent=indent, spaceBefore=2)
        yield from (_text(command, 8.5, font="Courier-Bold", leftIndent=26, spaceBefore=1) for command in step.commands)


def _measured(summary: Summary) -> Iterator[Any]:
    rows = [
        [
            _text(one.name, _BODY),
            _text(one.word, _BODY, _colour(one.word), bold=True),
            [_text(one.figure, _BODY), *_small(one.note)],
        ]
        for one in summary.results
    ]
    if rows:
        yield _grid(rows, (28, 17, 55), 2, _RULED)
    yield from _small(summary.left_out)


def _timeline(timeline: LossTimeline) -> Any:
    width, height, rows = _WIDTH * 0.54, 11.0, []
    for stage in timeline.stages:
        bar = shapes.Drawing(width, height)
        colour, length = HexColor(_BARS.get(stage.look, _OPEN)), max((stage.end - stage.begin) * width, 1.5)
        if stage.end > 0:
            bar.add(shapes.Rect(stage.begin * width, 1, length, height - 2, fillColor=colour, strokeColor=None))
        if timeline.rto is not None:
            bar.add(shapes.Line(timeline.rto * width, -1, timeline.rto * width, height + 1, strokeWidth=1))
        rows.append([_text(stage.name, _BODY), bar, _text(stage.time, _BODY, bold=True)])
    return _grid(rows, (28, 56, 16), 1)


def _small(text: str) -> list[Any]:
    return [_text(words.short(text, 320), 8, _SOFT)] if text else []


def _heading(title: str) -> Any:
    return _text(title, 11, bold=True, spaceBefore=9, spaceAfter=3)


def _table(table: RecordTable, rows: Sequence[Sequence[str]], size: float, padding: float) -> Any:
    heads = [_text(column, size - 0.5, _SOFT, bold=True) for column in table.columns]
    body = [_cells(table, row, size) for row in rows]
    return _grid([heads, *body], list(table.columns.values()), padding, _RULED)


def _cells(table: RecordTable, row: Sequence[str], size: float) -> list[Any]:
    """Return a row's cells. Each is cut to a few lines, except for the lists that take most of the width."""
    cells = []
    for text, (column, percent) in zip(row, table.columns.items(), strict=True):
        first, *rest = (words.short(line, percent * (30 if percent > 80 else 6)) for line in text.split("\n", 2))
        head = _text(first, size, _colour(first), bold=True) if column == RESULT else _text(first, size)
        cells.append([head, *(_text(line, size - 1, _SOFT) for line in rest)])
    return cells


def _grid(cells: Sequence[Any], percents: Sequence[int], padding: float, *lines: tuple[Any, ...]) -> Any:
    everywhere = {"VALIGN": "TOP", "LEFTPADDING": 0, "TOPPADDING": padding, "BOTTOMPADDING": padding}
    style = [*((name, (0, 0), (-1, -1), value) for name, value in everywhere.items()), *lines]
    widths = [_WIDTH * percent / 100 for percent in percents]
    return platypus.Table(cells, widths, style=style, repeatRows=1, hAlign="LEFT")


def _colour(verdict: str) -> str:
    return _COLOURS.get(results.word(verdict), _OPEN)


def _text(text: str, size: float, colour: str = _INK, *, bold: bool = False, font: str = "", **style: object) -> Any:
    font = font or ("Helvetica-Bold" if bold else "Helvetica")
    look = ParagraphStyle("", fontName=font, fontSize=size, leading=size * 1.25, textColor=colour, **style)
    return platypus.Paragraph("".join(map(_markup, text.replace("→", "to"))), look)


@cache
def _markup(char: str) -> str:
    """Return ReportLab's markup of a character: in Helvetica, else in the system's DejaVu, else as its number."""
    if char.encode("cp1252", "ignore"):
        return escape(char, quote=False)
    return f'<font name="DejaVu">{char}</font>' if ord(char) in _dejavu() else f"[U+{ord(char):04X}]"


@cache
def _dejavu() -> frozenset[int]:
    """Register the font, and return its characters; none if it isn't installed."""
    try:
        font = ttfonts.TTFont("DejaVu", "DejaVuSans.ttf")
    except ttfonts.TTFError:
        return frozenset()
    pdfmetrics.registerFont(font)
    return frozenset(font.face.charToGlyph)
