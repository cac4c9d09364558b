"""The guests' outages that the terminal shows during a test."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.hooks.outages import LiveOutage, Outages, rows
from pytest_pveha.inventory import load
from pytest_pveha.logbook.kinds import Samples

SITE = load(Path(__file__).parents[3] / "inventories" / "sim-3node.yml")
FIRST = SITE.model.ha_guests[0]


def look(
    outages: Outages, second: int, silent: str = "", good: int | None = None, test: str = "a", lines: Any = ()
) -> list[LiveOutage]:
    """The outages at that second: the guests in ``silent`` don't respond, the others do since ``good``."""
    answers = SimpleNamespace(silent=lambda guest: guest.sid in silent, good_since=lambda _: good and good * SECOND)
    run: Any = SimpleNamespace(
        declared=SITE,
        journal=SimpleNamespace(test=test, lines=lines),
        observer=SimpleNamespace(guest_answers=answers),
        site=SimpleNamespace(
            guests=Guests([Guest(FIRST.id, FIRST.tier, None, ())]), without_ha=[Guest("vm:900", "", None, ())]
        ),
    )
    return outages.now(run, second * SECOND)


def test_an_outage_counts_until_the_guest_is_seen_to_respond() -> None:
    outages = Outages()
    assert look(outages, 10) == []
    for second, silent, good, expected in (
        (11, FIRST.id, None, ("down for", 1)),
        (100, FIRST.id, None, ("down for", 90)),
        (110, "", None, ("unknown after", 90)),
        (130, "", 125, ("was down for", 115)),
        (200, "", 125, ("was down for", 115)),
        (202, FIRST.id, None, ("down for", 2)),
    ):
        assert [(one.state, one.seconds) for one in look(outages, second, silent, good)] == [expected]
    assert look(outages, 300, test="b") == []


def streak(answer: str, first: int, last: int) -> Any:
    """The line of answers between these seconds, which is written at the next one."""
    moments = {"first": first * SECOND, "first_end": first * SECOND, "last": last * SECOND, "last_end": last * SECOND}
    data = Samples(probe="tcp", subject=FIRST.id, answer=answer, **moments).to_json()
    return SimpleNamespace(kind=Samples.KIND, test="a", mono=(last + 1) * SECOND, data=data)


def test_a_short_outage_does_not_replace_the_failover() -> None:
    outages = Outages()
    lines = [streak("good", 1, 9), streak("bad", 10, 170), streak("good", 171, 199), streak("bad", 200, 207)]
    look(outages, 205, FIRST.id, lines=lines[:3])
    assert [(one.state, one.seconds) for one in look(outages, 210, good=208, lines=lines)] == [("was down for", 161)]


def test_only_ha_guests_have_an_rto() -> None:
    found = look(Outages(), 1, f"{FIRST.id} vm:900")
    assert [one.rto for one in found] == [SITE.model.objectives.tiers[FIRST.tier].rto, None]


def test_of_forty_guests_the_most_urgent_are_shown() -> None:
    back = [LiveOutage(f"vm:{number}", 60, 0, 50 * SECOND, "was down for") for number in range(38)]
    shown = rows([*back, LiveOutage("web", 300, 0, 90 * SECOND), LiveOutage("mail", 60, 0, 90 * SECOND)], 3)
    assert [(" ".join(text.split()), colour) for text, colour in shown] == [
        ("mail down for 1 min 30 s RTO 1 min, EXCEEDED", "red"),
        ("web down for 1 min 30 s RTO 5 min", "yellow"),
        ("and 38 more guests, of which 38 are back", ""),
    ]
    assert rows(back, -2) == []


def test_a_silence_is_not_called_a_recovery_time() -> None:
    """A guest that is cut off responds for another 70 s. Its result, "back after", includes these."""
    outages = Outages()
    lines = [streak("good", 1, 70), streak("bad", 71, 173)]
    look(outages, 100, FIRST.id, lines=lines[:1])
    ((text, _),) = rows(look(outages, 175, good=174, lines=lines), 1)
    assert "  was down for 1 min 43 s  " in text
