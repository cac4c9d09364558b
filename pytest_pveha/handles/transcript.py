"""What the parts above the handles use of the transcript."""

from pytest_pveha.handles.wire.transcript import Call, only_reads, without_arguments
from pytest_pveha.handles.wire.transcript_file import advice, note, note_error, writing

__all__ = ["Call", "advice", "note", "note_error", "only_reads", "without_arguments", "writing"]
