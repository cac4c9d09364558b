"""A narrow terminal keeps columns, and lines that people paste."""

import sys

import pytest

from pytest_pveha.cli.output import complain, instructions
from pytest_pveha.results.report.wrapping import wrapped
from pytest_pveha.terms.words import first_sentences


def test_a_row_of_a_table_continues_in_its_column():
    assert wrapped("  why   the node was lost", 20) == ["  why   the node was", "        lost"]


def test_only_the_sentences_of_an_instruction_are_broken(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "20")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    command = "  pveum user add pveha@pve"
    instructions(["Type this as root on any node:", command])
    assert capsys.readouterr().out.splitlines() == ["Type this as root on", "  any node:", command]


def test_an_error_is_broken_between_words_and_keeps_the_line_that_it_quotes(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "20")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    quoted = "    gold: {rto: six minutes or so}"
    complain(f"this is not a duration\n{quoted}")
    assert capsys.readouterr().err.splitlines() == ["pveha: this is not a", "  duration", quoted]


@pytest.mark.parametrize(("most", "sentences"), [(3, 1), (24, 1), (25, 2), (99, 3)])
def test_a_text_loses_only_whole_sentences(most, sentences):
    parts = ["It took 2.5 s.", "`qm` knew.", "Read its log."]
    assert first_sentences(" ".join(parts), most) == " ".join(parts[:sentences])
