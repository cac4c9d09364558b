"""What the parts above the handles use of the transcript."""

from pytest_pveha.handles.wire.transcript import Call, expect_migration, note_end, only_reads, without_arguments
from pytest_pveha.handles.wire.transcript_file import advice, note, note_error, writing

__all__ = [
    "Call",
    "advice",
    "expect_migration",
    "note",
    "note_end",
    "note_error",
    "only_reads",
    "without_arguments",
    "writing",
]
