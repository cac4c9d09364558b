"""acceptance.pdf. ReportLab draws it, because it needs no library of the system, unlike the report's WeasyPrint."""

import hashlib
import io
import math
import re
import zlib
from collections.abc import Iterator, Sequence
from functools import cache
from html import escape
from pathlib import Path
from typing import Any, Final

import reportlab
from reportlab import platypus
from reportlab.lib.pagesizes import A4
from reportlab.lib.styles import ParagraphStyle
from reportlab.pdfbase import pdfmetrics, ttfonts

from pytest_pveha.acceptance.record_text import (
    BEFORE_YOU_SIGN,
    FACTS,
    RESULT,
    SIMULATED,
    AcceptanceDocument,
    RecordTable,
)
from pytest_pveha.results.report import badges, picture
from pytest_pveha.results.report.summary import COVERS, NEXT, Summary
from pytest_pveha.terms import words

MOST_PAGES: Final = 4
"""Each full page of the tables that are never shortened comes on top."""

_MARGIN: Final = 38
_WIDTH: Final = A4[0] - 2 * _MARGIN
_HEIGHT: Final = A4[1] - 2 * _MARGIN
_INK = "#1c2128"
_SOFT = "#57606a"
_LINE = "#c5ccd3"
_OPEN = "#7a5600"
_COLOURS: Final = {"accepted": "#17704a", "rejected": "#b3261e", "other": _SOFT}
_RULED: Final = ("LINEBELOW", (0, 0), (-1, -1), 0.4, _LINE)
_SHORT: Final = 6
"""A table with so few rows, such as that of the classic tests, isn't treated as background."""
_FONT = "Vera"
_BOLD = "VeraBd"
_SYSTEM_FONT: Final = "DejaVuSans.ttf"
_BODY = 9.0
_NOTE = 8.0
_SIZE = 7.0
_PADDING = 2
_TABLE_FRAME: Final = 53
"""The height of a table's title, head and last line."""


def pdf(document: AcceptanceDocument, footer: str) -> bytes:
    """Return page one, the ``whole`` tables, and as many rows of each other table as fit on three more pages."""
    _register_fonts()
    whole_height = sum(_height(table, table.rows) for table in document.tables if table.whole)
    most_pages = MOST_PAGES + int(whole_height / _HEIGHT)
    room = (most_pages - 1) * _HEIGHT - whole_height - _TABLE_FRAME * len(document.tables)
    while True:
        content, pages = _laid_out(document, footer, _fitting(document.tables, room))
        if pages <= most_pages or room < 0:
            return content
        room -= _HEIGHT / 8  # page breaks have wasted some height, so try again with fewer rows


def renderer() -> str:
    """Return what decides a PDF's bytes on this machine, besides our code."""
    try:
        _, file = ttfonts.TTFOpenFile(_SYSTEM_FONT)
        with file:
            font = hashlib.sha256(file.read()).hexdigest()[:12]
    except ttfonts.TTFError:
        font = "absent"
    return f"ReportLab {reportlab.Version}, zlib {zlib.ZLIB_RUNTIME_VERSION}, {_SYSTEM_FONT} {font}"


def _height(table: RecordTable, rows: Sequence[Sequence[str]]) -> float:
    cells = [_cells(table, row, _SIZE) for row in rows]
    return float(_grid(cells, list(table.columns.values()), _PADDING).wrap(_WIDTH, math.inf)[1])


def _fitting(tables: Sequence[RecordTable], room: float) -> list[int]:
    """Return how many rows of each table fit into the height ``room``.

    The tables add one row each in turn, and a long background table only every fourth turn. A ``whole`` table
    keeps all its rows, and takes no room here.
    """
    counts = [len(table.rows) if table.whole else 0 for table in tables]
    turns = []  # pairs of a row's turn and its table's index
    for index, table in enumerate(tables):
        stride = 4 if table.background and len(table.rows) > _SHORT else 1
        turns += [(row_number * stride, index) for row_number in range(counts[index], len(table.rows))]
    for _, index in sorted(turns):
        table = tables[index]
        room -= _height(table, [table.rows[counts[index]]])
        if room < 0:
            break
        counts[index] += 1
    return counts


def _laid_out(document: AcceptanceDocument, footer: str, counts: Sequence[int]) -> tuple[bytes, int]:
    """Return the PDF and its number of pages. ``counts`` says how many rows of each table it has."""

    def foot(canvas: Any, layout: Any) -> None:
        simulated = "SIMULATED · " if document.summary.simulated else ""
        line = _text(f"{simulated}Page {layout.page} · {footer}", 6.5, _SOFT)
        line.wrap(_WIDTH, _MARGIN)
        line.drawOn(canvas, _MARGIN, _MARGIN / 2)

    story = [platypus.KeepInFrame(_WIDTH, _HEIGHT, _first_page(document), mode="shrink"), platypus.PageBreak()]
    for table, count in zip(document.tables, counts, strict=True):
        rows = table.rows[:count]
        story += [platypus.CondPageBreak(70), _heading(table.title), _table(table, rows, _SIZE, _PADDING)]
        if rest := len(table.rows) - len(rows):
            story.append(
                _text(f"… and {rest} more in acceptance.html, which the same signature covers.", _SIZE, bold=True)
            )
    file = io.BytesIO()
    frame = platypus.Frame(_MARGIN, _MARGIN, _WIDTH, _HEIGHT, 0, 0, 0, 0)
    pages = [platypus.PageTemplate(frames=[frame], onPage=foot)]
    about = {"title": document.summary.subject, "author": "", "subject": "", "creator": "pytest-pveha", "lang": "en"}
    layout = platypus.BaseDocTemplate(file, pagesize=A4, pageTemplates=pages, initialFontName=_FONT, **about)
    layout.build(story)
    return file.getvalue(), layout.page


def _first_page(document: AcceptanceDocument) -> list[Any]:
    """Return the flowables of page one, down to a line for each signature."""
    summary = document.first
    facts = " · ".join(f"{name}: {text}" for name, text in summary.facts.items())
    page = []
    if summary.simulated:
        page.append(_text(SIMULATED, _BODY, _OPEN, bold=True, spaceAfter=4))
    page += [_text(summary.subject, 10, bold=True), _text(facts, _NOTE, _SOFT)]
    page += [*_answer(summary), *_failover(summary), *_measured(summary), *_scope(summary)]
    page += [_heading(NEXT), *_next(summary), *_notes(summary)]
    page.append(_text(document.attestation, _BODY, spaceBefore=12))
    # a line to write on above each label; the odd columns are gaps
    lines = [("LINEABOVE", (column, 0), (column, 0), 0.6, _INK) for column in (0, 2, 4)]
    for role, name in document.signers.items():
        labels = (f"{role}: {name}" if name else f"{role} (name)", "", "Place and date", "", "Signature")
        cells = [_text(label, _NOTE, _SOFT) for label in labels]
        page += [platypus.Spacer(0, 24), _grid([cells], (36, 3, 24, 3, 34), 2, *lines)]
    return page


def _answer(summary: Summary) -> Iterator[Any]:
    """Yield the owner's answer, and the verdict."""
    if summary.answer:
        yield platypus.Spacer(0, 7)
        for sentence in re.split(r"(?<=\.) ", summary.answer.lead):
            yield _text(sentence, 13, bold=True)
        yield _text(summary.answer.basis, _BODY, spaceBefore=3)
        yield from _bullets(summary.limits)
    size = 13 if summary.answer else 20
    yield _text(summary.title, size, _colour(summary.word), bold=True, spaceBefore=7, spaceAfter=1)
    yield _text(summary.explanation, 9.5)


def _failover(summary: Summary) -> Iterator[Any]:
    if summary.timeline:
        yield _heading(summary.timeline.title)
        yield _Failover(summary.timeline.picture)
        yield from _small(summary.timeline.note)


def _measured(summary: Summary) -> Iterator[Any]:
    """Yield the table of each classic test's name, result and figure, and a note on those that were left out."""
    rows = []
    for row in summary.results:
        figure = [_text(row.figure, _BODY), *_small(row.note)]
        rows.append([_text(row.name, _BODY), _text(row.word, _BODY, _colour(row.word), bold=True), figure])
    if rows:
        yield _heading("What was measured")
        yield _grid(rows, (28, 17, 55), 1.5, _RULED)
    yield from _small(summary.left_out)


def _scope(summary: Summary) -> Iterator[Any]:
    rows = []
    for fact in summary.scope:
        rows.append([_text(fact.heading, _BODY), [_text(fact.value, _BODY, bold=True), *_small(fact.note)]])
    if rows:
        yield _heading(COVERS)
        yield _grid(rows, (28, 72), 1.5, _RULED)


def _next(summary: Summary) -> Iterator[Any]:
    for number, step in enumerate(summary.steps, start=1):
        bullet, indent = (f"{number}.", 14) if summary.steps[1:] else (None, 0)
        yield _text(step.text, _BODY, bulletText=bullet, bulletFontSize=_BODY, leftIndent=indent, spaceBefore=1)
        yield from (_text(command, _BODY, bold=True, leftIndent=26, spaceBefore=1) for command in step.commands)


def _notes(summary: Summary) -> Iterator[Any]:
    if summary.notes:
        yield _heading(BEFORE_YOU_SIGN)
        yield from _bullets(summary.notes)


def _bullets(texts: Sequence[str]) -> list[Any]:
    return [_text(text, _BODY, bulletText="•", bulletFontSize=_BODY, leftIndent=9) for text in texts]


class _Failover(platypus.Flowable):  # type: ignore[misc]
    """The picture of the measured failover, as wide as the page."""

    _SCALE: Final = _WIDTH / picture.WIDTH

    def __init__(self, shapes: picture.Picture) -> None:
        super().__init__()
        self._shapes = shapes
        self.width = _WIDTH
        self.height = shapes.height * self._SCALE

    def draw(self) -> None:
        """Draw the picture's shapes. Its y runs downwards, and that of the canvas upwards."""
        canvas = self.canv
        top = self._shapes.height
        canvas.scale(self._SCALE, self._SCALE)
        for rule in self._shapes.rules:
            self._paint(rule.look, dashed=True)
            canvas.line(rule.x, top - rule.top, rule.x, top - rule.bottom)
        for box in self._shapes.boxes:
            self._paint(box.look, dashed=box.look == "calculated")
            canvas.rect(box.x, top - box.y - box.height, box.width, box.height, fill=True)
        canvas.setLineWidth(2.5)
        for rule in self._shapes.limits:
            self._paint(rule.look)
            canvas.line(rule.x, top - rule.top, rule.x, top - rule.bottom)
        for label in self._shapes.labels:
            self._write(label, top)

    def _paint(self, look: str, *, dashed: bool = False) -> None:
        self.canv.setFillColor(picture.PAINTS[look].fill)
        self.canv.setStrokeColor(picture.PAINTS[look].outline)
        self.canv.setDash([3, 2] if dashed else [])

    def _write(self, label: picture.Label, top: float) -> None:
        """Draw the label as a paragraph, which finds a font for each character of a guest's name."""
        text = _text(label.text, picture.FONT_SIZE, picture.PAINTS[label.look].fill)
        _, height = text.wrap(picture.WIDTH, picture.WIDTH)
        width = max(text.getActualLineWidths0(), default=0.0)
        left = label.x - width * {"start": 0.0, "middle": 0.5, "end": 1.0}[label.anchor]
        text.drawOn(self.canv, left, top - label.y - height + picture.FONT_SIZE)


def _small(text: str) -> list[Any]:
    return [_text(text, _NOTE, _SOFT)] if text else []


def _heading(title: str) -> Any:
    return _text(title, 10, bold=True, spaceBefore=9, spaceAfter=2)


def _table(table: RecordTable, rows: Sequence[Sequence[str]], size: float, padding: float) -> Any:
    heads = [_text(column, size - 0.5, _SOFT, bold=True) for column in table.columns]
    body = [_cells(table, row, size) for row in rows]
    has_heads = table.columns != FACTS or not body
    grid = _grid([heads, *body] if has_heads else body, list(table.columns.values()), padding, _RULED)
    grid.repeatRows = int(has_heads)
    return grid


def _cells(table: RecordTable, row: Sequence[str], size: float) -> list[Any]:
    """Return a row's cells: the first line of each in full size, and the rest small. Long lines are cut."""
    cells = []
    for text, (column, percent) in zip(row, table.columns.items(), strict=True):
        first, *rest = text.split("\n", 2)
        if not table.whole:
            holds_a_list = percent > 80  # only such a column is that wide
            most_characters = percent * (30 if holds_a_list else 6)
            first, *rest = (words.short(line, most_characters) for line in (first, *rest))
        head = _text(first, size, _colour(first), bold=True) if column == RESULT else _text(first, size)
        cells.append([head, *(_text(line, size - 1, _SOFT) for line in rest)])
    return cells


def _grid(cells: Sequence[Any], percents: Sequence[int], padding: float, *lines: tuple[Any, ...]) -> Any:
    everywhere = {"FONTNAME": _FONT, "VALIGN": "TOP", "LEFTPADDING": 0, "TOPPADDING": padding, "BOTTOMPADDING": padding}
    style = [*((name, (0, 0), (-1, -1), value) for name, value in everywhere.items()), *lines]
    widths = [_WIDTH * percent / 100 for percent in percents]
    return platypus.Table(cells, widths, style=style, hAlign="LEFT")


def _colour(verdict: str) -> str:
    return _COLOURS.get(badges.badge(verdict).css, _OPEN)


def _text(text: str, size: float, colour: str = _INK, *, bold: bool = False, **style: object) -> Any:
    fonts = {"fontName": _BOLD if bold else _FONT, "bulletFontName": _FONT}
    look = ParagraphStyle("", fontSize=size, leading=size * 1.25, textColor=colour, **fonts, **style)
    return platypus.Paragraph("".join(map(_markup, text.replace("→", "to"))), look)


@cache
def _markup(char: str) -> str:
    """Return ReportLab's markup of a character: in Vera, else in the system's DejaVu, else as its number."""
    if char.isspace() or ord(char) in pdfmetrics.getFont(_FONT).face.charToGlyph:
        return escape(char, quote=False)
    return f'<font name="DejaVu">{char}</font>' if ord(char) in _dejavu() else f"[U+{ord(char):04X}]"


@cache
def _register_fonts() -> None:
    """Use the fonts that come with ReportLab. It embeds them, so that an archived record needs none of its reader's."""
    folder = Path(reportlab.__file__).with_name("fonts")
    for name in (_FONT, _BOLD):
        pdfmetrics.registerFont(ttfonts.TTFont(name, str(folder / f"{name}.ttf")))


@cache
def _dejavu() -> frozenset[int]:
    """Register the font, and return its characters; none if it isn't installed."""
    try:
        font = ttfonts.TTFont("DejaVu", _SYSTEM_FONT)
    except ttfonts.TTFError:
        return frozenset()
    pdfmetrics.registerFont(font)
    return frozenset(font.face.charToGlyph)
