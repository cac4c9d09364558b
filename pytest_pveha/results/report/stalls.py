"""The stalls of writes on Ceph in words, for summary, report and acceptance record."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from pytest_pveha.judge import display_names
from pytest_pveha.judge.stored_verdict import Stall
from pytest_pveha.results.report.downtime import lasted, middle
from pytest_pveha.terms import words
from pytest_pveha.terms.durations import between

BRIEF: Final = 5
"""Stalls of fewer seconds are only listed in the report."""

_SEEN_BY: Final = {
    "writes": "a canary that no fault hit",
    "ceph": "the time until Ceph noticed the loss",
    "groups": "the time until Ceph called all placement groups active again",
    "cut": "the length of the cut",
    "nothing": "no canary wrote on another node",
}


def notable(stalls: Sequence[Stall]) -> list[Stall]:
    """Return the stalls that aren't known to be brief. Those that single guests only may have had are left out."""
    certain = [row for row in stalls if row.observed != "groups"]
    return [row for row in certain if row.high is None or row.high >= BRIEF]


def in_short(stalls: Sequence[Stall]) -> str:
    """Return the longest stall that all guests on Ceph had, and where it was seen; empty if there was none."""
    of_all = [row for row in stalls if row.low and not row.cut_off]
    if not of_all:
        return ""
    longest = max(of_all, key=middle)
    # a canary of the inventory exists for tests too, and we never write into production
    source = "seen in a test guest" if longest.observed == "writes" else "until Ceph noticed the loss"
    return f"writes stalled for {'up to ' if longest.high is not None else ''}{_length(longest)} ({source})"


def exceptions(stalls: Sequence[Stall]) -> str:
    """Return sentences about the stalls that page one's figure leaves out: of cut-off guests, and unmeasured ones."""
    sentences = []
    if cuts := [row for row in stalls if row.cut_off]:
        sentences.append(f"Guests that were cut off from Ceph waited {_length(max(cuts, key=middle))}.")
    if unseen := [row for row in stalls if row.observed == "nothing"]:
        sentences.append(f"In {len(unseen)} of the faults, stalls on Ceph weren't measured.")
    return " ".join(sentences)


class StallRow(NamedTuple):
    """The cells of a table's row."""

    test: str
    began: str
    lasted: str
    guests: str
    seen: str


def in_words(stall: Stall) -> StallRow:
    """Return the report's row for a time in which the guests' disks had to wait for Ceph."""
    return StallRow(
        test=display_names.with_target(stall.test),
        began=words.moment(stall.began),
        lasted=_length(stall),
        guests=_guests(stall),
        seen=_SEEN_BY.get(stall.observed, ""),
    )


def _guests(stall: Stall) -> str:
    if stall.cut_off:
        return f"those on Ceph among {', '.join(stall.cut_off)}"
    if stall.observed == "groups":
        return "those that wrote to an inactive placement group"
    return "all on Ceph"


def _length(stall: Stall) -> str:
    if stall.low and stall.high is not None:
        return between(stall.low, stall.high)
    return lasted(stall)
