"""Promise 3: a test reports the writes that a canary has really lost, and no others.

Source of the definitions: contributing/judging.md, "Writes".
"""

from collections.abc import Iterator
from math import inf

from tests.oracle.records import Command, Run, seconds_of
from tests.oracle.truth import NANOSECONDS, Line, runs_twice
from tests.oracle.violation import Violation

_TICKS = 0.02
"""Seconds by which a duration may be off, because a guest's clock counts hundredths."""


def check(command: Command) -> Iterator[Violation]:
    if (run := command.run) is None:
        return
    losses = command.events("ledger_cut")
    claimed = []
    for result in run.results:
        for claim in result.get("claims", ()):
            if claim["measure"] in ("lost_writes", "data_loss"):
                its_losses = [loss for loss in losses if _is_meant(run, result["id"], claim, loss)]
                claimed += its_losses
                yield from _claim(command, result["id"], claim, its_losses)
    for loss in losses:
        if command.has_passed and loss not in claimed and _must_count(command, loss):
            text = f"The exit code is 0, although {loss['guest']} lost {loss['read_writes']} writes."
            yield Violation("false-pass", text)


def _is_meant(run: Run, test: str, claim: Line, loss: Line) -> bool:
    return loss["guest"] == claim["subject"] and run.time_of(test).has(loss["happened"] / NANOSECONDS)


def _claim(command: Command, test: str, claim: Line, losses: list[Line]) -> Iterator[Violation]:
    """A claim must include the writes that the run had read back, and may include all that were acknowledged."""
    guest = claim["subject"]
    measure = claim["measure"]
    if claim["low"] is None:
        return
    if measure == "lost_writes":
        least = sum(loss["read_writes"] for loss in losses if _must_count(command, loss))
        most = sum(loss["writes"] for loss in losses)
    elif _is_about_a_copy(command.run, test):
        return
    else:
        least = max((loss["read_span"] for loss in losses), default=0) / NANOSECONDS - _TICKS
        most = sum(loss["span"] for loss in losses) / NANOSECONDS + _TICKS
    if any(map(runs_twice, command.truth.of_guest(guest, "guest_is"))):  # two writers damage each other's lines
        most = inf
    high = inf if claim["high"] is None else claim["high"]
    if claim["low"] > most or high < least:
        text = f"{test} claims {measure} of {claim['low']} to {high} for {guest}. True is {least:g} to {most:g}."
        yield Violation("claim-untrue", text)


def _must_count(command: Command, loss: Line) -> bool:
    """A replica may lack the writes within its RPO. Test guests have no tier, so the longest RPO applies here."""
    if not loss["by_replica"]:
        return loss["read_writes"] > 0
    tiers = command.inventory.get("objectives", {}).get("tiers", {}).values()
    longest = max((seconds_of(tier["rpo"]) if tier.get("rpo") else inf for tier in tiers), default=inf)
    return loss["read_span"] / NANOSECONDS > longest


def _is_about_a_copy(run: Run, test: str) -> bool:
    return any(line["test"] == test and line["data"]["event"] == "copy" for line in run.of("ledger"))
