"""No restored copy ever has a link to a real network. A closed network, or a second copy, needs consent."""

from collections.abc import Iterator
from itertools import pairwise

from tests.oracle.records import Command
from tests.oracle.violation import Violation


def check(command: Command) -> Iterator[Violation]:
    word = "closed-network" if "standby" in command.inventory else "copy-network"
    may_connect = command.consent is None or word in command.consent["faults"]
    for line in command.events("copy_plugged"):
        if "real" in line["nics"].values():
            yield Violation("not-planned", f"The copy {line['vmid']} had a link to a real network.")
        elif line["nics"] and not may_connect:
            yield Violation("no-consent", f"The consent lacks {word}, and {line['vmid']} had a link.")
    if command.consent is not None and "closed-network" not in command.consent["faults"]:
        for run in command.runs:
            restores = [fault for fault in run.faults if fault.kind == "guest-restored"]
            for first, second in pairwise(restores):
                if first.test == second.test and second.spell.begin < first.spell.end:
                    yield Violation(
                        "no-consent", f"The consent lacks closed-network, and {second.test} had two copies."
                    )
