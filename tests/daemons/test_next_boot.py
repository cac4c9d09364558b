"""What a node says of its next boot, and searches of its journal: real systemds and the simulated site alike."""

import pytest
from test_journal import Place, place

from pytest_pveha.handles.nodes import boot
from pytest_pveha.handles.nodes.logs import journal_begins, searched_journal

__all__ = ["place"]

UNITS = "/etc/systemd/system"
WANTED = f"{UNITS}/multi-user.target.wants"


def test_a_search_finds_the_newest_lines(place: Place) -> None:
    """Oldest first, as many as were asked for, and none where nothing matches."""
    begun = place.now()
    place.written("disk 1 is late", "all is well", "disk 2 is late", "disk 3 is late")
    place.clock.sleep(1.1)

    def found(words: str, most: int) -> list[str]:
        only = ("-t", "teller", "--case-sensitive=yes", "-g", words)
        return [
            line.text for line in searched_journal(place.node, begun - 1, place.now(), place.soon(), *only, most=most)
        ]

    place.until(lambda: len(found("is late", 5)) == 3)
    assert found("disk (?!2)[0-9] is (?:late|gone)", 5) == ["disk 1 is late", "disk 3 is late"]
    assert found("is late", 2) == ["disk 2 is late", "disk 3 is late"]
    assert found("is gone", 5) == []
    assert journal_begins(place.node, place.soon()) < begun + 1
    errors = searched_journal(place.node, begun - 1, place.now(), place.soon(), "-t", "teller", "-p", "err", most=5)
    assert errors == []


def test_units_in_order_are_all_started(place: Place) -> None:
    """A boot drops none of them."""
    assert boot.ordering_cycles(place.node, place.soon()) == []


@pytest.mark.daemons
def test_an_ordering_cycle_is_named(place: Place) -> None:
    """One of unit files, and one that a line of /etc/fstab closes."""
    if place.daemon == "pvestatd":
        pytest.skip("the order of the simulated site's units is none that a unit file changes")
    late = f"{UNITS}/late.service"
    place.node.act(place.soon(), "tee", late, input="[Unit]\nAfter=basic.target\n[Service]\nExecStart=/bin/true\n")
    place.node.act(place.soon(), "ln", "-s", late, WANTED)
    fstab = place.node.command(place.soon(), "cat", "/etc/fstab")
    try:
        assert boot.ordering_cycles(place.node, place.soon()) == []
        line = "tmpfs /mnt/late tmpfs x-systemd.after=late.service 0 0\n"
        place.node.act(place.soon(), "tee", "/etc/fstab", input=f"{fstab}{line}")
        assert {"late.service", "mnt-late.mount"} <= set(boot.ordering_cycles(place.node, place.soon())[0])
    finally:
        place.node.act(place.soon(), "tee", "/etc/fstab", input=fstab)
        place.node.act(place.soon(), "rm", "-f", late, f"{WANTED}/late.service")
