"""A narrow terminal keeps columns, and lines that people paste."""

import sys

from pytest_pveha.cli.output import instructions
from pytest_pveha.report.wrapping import wrapped


def test_a_row_of_a_table_continues_in_its_column():
    assert wrapped("  why   the node was lost", 20) == ["  why   the node was", "        lost"]


def test_only_the_sentences_of_an_instruction_are_broken(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "20")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    command = "  pveum user add pveha@pve"
    instructions(["Type this as root on any node:", command])
    assert capsys.readouterr().out.splitlines() == ["Type this as root on", "  any node:", command]
