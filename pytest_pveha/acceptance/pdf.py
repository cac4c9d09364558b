"""acceptance.pdf. ReportLab draws it, because it needs no library of the system, unlike the report's WeasyPrint."""

import hashlib
import io
import math
import re
import unicodedata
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

from pytest_pveha.acceptance import guest_lines
from pytest_pveha.acceptance.guest_lines import GuestLine
from pytest_pveha.acceptance.record_tables import RecordTable, Row
from pytest_pveha.acceptance.record_text import ALL_STEPS, FACTS, RESULT, SIMULATED, WARNINGS, AcceptanceDocument
from pytest_pveha.acceptance.signed_page import LIMITS, TESTED, SignedPage
from pytest_pveha.results.report import badges, come_back, picture, places
from pytest_pveha.results.report.guest_time import KEY, TIME_PAINTS, GuestTime
from pytest_pveha.results.report.summary import Summary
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
_RIGHT_TO_LEFT: Final = ("R", "AL", "AN")
"""Unicode's classes of the letters that ReportLab would print backwards."""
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


def why_incomplete(document: AcceptanceDocument) -> str:
    """Return a sentence if the PDF has numbers in place of some letters; empty if it can show all."""
    _register_fonts()
    texts = [repr(document.first), repr(document.summary)]
    for table in document.tables:
        texts += map("".join, table.rows)
    if all(map(_has_glyph, set("".join(texts)) - {"→"})):
        return ""
    return (
        f"The PDF can't show some letters, and has their numbers instead. Print {places.RECORD_PAGE}, which has them."
    )


def renderer() -> str:
    """Return what decides a PDF's bytes on this machine, besides our code."""
    try:
        _, file = ttfonts.TTFOpenFile(_SYSTEM_FONT)
        with file:
            font = hashlib.sha256(file.read()).hexdigest()[:12]
    except ttfonts.TTFError:
        font = "absent"
    return f"ReportLab {reportlab.Version}, zlib {zlib.ZLIB_RUNTIME_VERSION}, {_SYSTEM_FONT} {font}"


def _height(table: RecordTable, rows: Sequence[Row]) -> float:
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
    drawing = list(_failover(document.summary))
    for table, count in zip(document.tables, counts, strict=True):
        rows = table.rows[:count]
        if table.title != ALL_STEPS:  # the steps come first
            story += drawing
            drawing = []
        story += [platypus.CondPageBreak(90), _heading(table.title), *_small(table.note)]
        story.append(_table(table, rows, _SIZE, _PADDING))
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
    summary = document.summary
    first = document.first
    facts = " · ".join(f"{name}: {text}" for name, text in summary.facts.items())
    warnings = [SIMULATED if summary.simulated else "", why_incomplete(document)]
    page = [_text(warning, _NOTE, _OPEN, bold=True, spaceAfter=4) for warning in warnings if warning]
    page += [_text(summary.subject, 11, bold=True), _text(facts, _NOTE, _SOFT)]
    page += [*_answer(summary, first), *_guests(first.guests), *_tested(first)]
    page += [*_bullets(LIMITS, first.limits), *_bullets(first.notes_title, first.notes)]
    page.append(_text(first.attestation, _BODY, spaceBefore=14))
    # a line to write on above each label; the odd columns are gaps
    lines = [("LINEABOVE", (column, 0), (column, 0), 0.6, _INK) for column in (0, 2, 4)]
    for role, name in first.signers.items():
        labels = (f"{role}: {name}" if name else f"{role} (name)", "", "Place and date", "", "Signature")
        cells = [_text(label, _NOTE, _SOFT) for label in labels]
        page += [platypus.Spacer(0, 26), _grid([cells], (36, 3, 24, 3, 34), 2, *lines)]
    return page


def _answer(summary: Summary, first: SignedPage) -> Iterator[Any]:
    """Yield the verdict, and the owner's answer."""
    yield _text(summary.title, 20, _colour(summary.word), bold=True, spaceBefore=12, spaceAfter=3)
    yield from (_text(sentence, 13, bold=True) for sentence in re.split(r"(?<=\.) ", first.lead) if sentence)
    yield platypus.Spacer(0, 3)
    status = words.joined(first.status, "Page two says what to do next." if first.has_steps else "")
    yield from (_text(text, 9.5, spaceAfter=2) for text in (first.data, status) if text)


def _guests(lines: Sequence[GuestLine]) -> Iterator[Any]:
    if not lines:
        return
    rows: list[Any] = [[_text(column, _NOTE, _SOFT, bold=True) for column in guest_lines.COLUMNS]]
    for line in lines:
        within = [_text(line.within, _BODY, _colour(line.state or "") if line.lacks_proof else _INK, bold=True)]
        within += [_TimeBar(line.time, guest_lines.COLUMNS["Back within"])] if line.time else []
        loss = [_text(line.loss.in_short, _BODY), *_small(line.loss.limit)] if line.loss else ""
        rows.append([_text(line.name, _BODY), within, _text(line.allowed, _BODY), loss, _text(line.saw, _NOTE)])
    yield platypus.Spacer(0, 8)
    yield _grid(rows, list(guest_lines.COLUMNS.values()), 3, _RULED)
    if any(line.time for line in lines):
        yield _text(KEY, _SIZE, _SOFT, spaceBefore=2)


def _failover(summary: Summary) -> Iterator[Any]:
    if summary.timeline:
        yield _heading(summary.timeline.title)
        yield _Failover(summary.timeline.picture)
        yield from _small(summary.timeline.note)


def _tested(first: SignedPage) -> Iterator[Any]:
    """Yield each classic test's name, result and figure, and what the tests have covered."""
    rows = []
    for row in first.results:
        figure = [_text(row.figure, _BODY), *_small(row.note)]
        rows.append([_text(row.name, _BODY), _text(row.word, _BODY, _colour(row.word), bold=True), figure])
    spans = []
    for fact in first.scope:
        spans.append(("SPAN", (1, len(rows)), (2, len(rows))))
        rows.append([_text(fact.heading, _BODY), [_text(fact.value, _BODY), *_small(fact.note)], ""])
    if rows:
        yield _heading(TESTED)
        yield _grid(rows, (30, 17, 53), 1.5, _RULED, *spans)
    if first.left_out:
        yield _text(first.left_out, _SIZE, _SOFT, spaceBefore=2)


def _bullets(title: str, texts: Sequence[str]) -> Iterator[Any]:
    if texts:
        yield _heading(title)
    yield from (_text(text, _BODY, bulletText="•", bulletFontSize=_BODY, leftIndent=9) for text in texts)


class _TimeBar(platypus.Flowable):  # type: ignore[misc]
    """The parts of a guest's time with a tick at its RTO, in a column with that share of the page."""

    def __init__(self, time: GuestTime, percent: int) -> None:
        super().__init__()
        self._time = time
        self.width = _WIDTH * percent / 100 - 12
        self.height = 8

    def draw(self) -> None:
        canvas = self.canv
        canvas.setFillColor("#eef1f4")
        canvas.rect(0, 1.5, self.width, 4.5, stroke=False, fill=True)
        canvas.setStrokeColor("#ffffff")
        canvas.setLineWidth(0.5)
        for begin, width, part in self._time.stretches():
            canvas.setFillColor(TIME_PAINTS[part.is_measured])
            canvas.rect(begin * self.width, 1.5, width * self.width, 4.5, fill=True)
        if self._time.rto_at is not None:
            canvas.setFillColor(_INK)
            canvas.rect(self._time.rto_at * self.width, 0, 1.2, 7.5, stroke=False, fill=True)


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
    return _text(title, 10, bold=True, spaceBefore=12, spaceAfter=3)


def _table(table: RecordTable, rows: Sequence[Row], size: float, padding: float) -> Any:
    heads = [_text(column, size - 0.5, _SOFT, bold=True) for column in table.columns]
    body = [_cells(table, row, size) for row in rows]
    has_heads = table.columns != FACTS or not body
    grid = _grid([heads, *body] if has_heads else body, list(table.columns.values()), padding, _RULED)
    grid.repeatRows = int(has_heads)
    return grid


def _cells(table: RecordTable, row: Row, size: float) -> list[Any]:
    """Return a row's cells: the first line of each in full size, and the rest small. Long lines are cut."""
    cells = []
    for text, (column, percent) in zip(row, table.columns.items(), strict=True):
        first, *rest = text.split("\n", 2)
        if not table.whole:
            holds_a_list = percent > 80  # only such a column is that wide
            most_characters = percent * (30 if holds_a_list else 6)
            first, *rest = (words.short(line, most_characters) for line in (first, *rest))
        head = _text(first, size, _colour(first), bold=True) if column == RESULT else _text(first, size)
        time = row.guest.time if row.guest and column == come_back.TIME else None
        bar = [_TimeBar(time, percent)] if time else []
        lines = text.splitlines()[1:] if time or table.title == WARNINGS else rest
        cells.append([head, *bar, *(_text(line, size - 1, _SOFT) for line in lines)])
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
    if _is_in_vera(char):
        return escape(char, quote=False)
    return f'<font name="DejaVu">{char}</font>' if _has_glyph(char) else f"[U+{ord(char):04X}]"


def _is_in_vera(char: str) -> bool:
    return char.isspace() or ord(char) in pdfmetrics.getFont(_FONT).face.charToGlyph


def _has_glyph(char: str) -> bool:
    if unicodedata.bidirectional(char) in _RIGHT_TO_LEFT:
        return False
    return _is_in_vera(char) or ord(char) in _dejavu()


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
