"""No restored copy ever has a link to a real network, and it has one to a closed network only with consent."""

from __future__ import annotations

from collections.abc import Iterator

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
