"""What a time has cost a site, by the simulator's own record, and the goals for a year."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime

from tests.oracle.signed_record import DAY, Record
from tests.oracle.truth import Line, Spell, Truth

MOST_CUTS = 16
MOST_MIGRATIONS = 240
"""In a year on three nodes. With ``pveha update``, no migration beyond its own is allowed."""
NEW_EXCEPTION = "accept and sign a new exception"
NEW_CONTAINER = "allow the restart of a new container"
"""All for which a person may be needed on a healthy site."""


@dataclass(frozen=True)
class Cost:
    power_cuts: int
    fences: int
    migrations: int
    """The live migrations of production, without those of ``pveha update``."""
    migrations_of_updates: int
    restarts: int
    """How often a command has stopped a guest of production."""
    days_without_record: int
    chores: Sequence[str]
    """Why a person had to type or sign, for each time."""

    def missed_goals(self, *, uses_update: bool) -> Iterator[str]:
        if self.power_cuts > MOST_CUTS:
            yield f"{self.power_cuts} power cuts are more than {MOST_CUTS}."
        if self.migrations > (most := 0 if uses_update else MOST_MIGRATIONS):
            yield f"The job has migrated production {self.migrations} times, and may do so {most} times."
        if uses_update and self.days_without_record:
            yield f"On {self.days_without_record} days, no record was valid."
        for chore in self.chores:
            if chore not in (NEW_EXCEPTION, NEW_CONTAINER):
                yield f"A person had to {chore}."


def cost_of(
    truth: Truth,
    spell: Spell,
    jobs: Sequence[Spell],
    updates: Sequence[Spell],
    records: Sequence[Record],
    chores: Sequence[str],
) -> Cost:
    """Return what has happened in that spell. ``jobs`` and ``updates`` say when these commands ran."""

    def during(commands: Sequence[Spell], kind: str) -> list[Line]:
        return [line for line in truth.of(kind) if any(command.has(line["at"]) for command in commands)]

    def of_production(lines: list[Line]) -> list[Line]:
        return [line for line in lines if line.get("guest") in truth.production]

    deaths = [line["why"] for line in during([spell], "dead") if line["why"] not in ("reboot", "shutdown")]
    moves = len(of_production(during([spell], "guest_migrated")))
    moves_of_updates = len(of_production(during(updates, "guest_migrated")))
    stops = of_production(during([*jobs, *updates], "guest_process_stop"))
    return Cost(
        power_cuts=deaths.count("power off"),
        fences=len(deaths) - deaths.count("power off"),
        migrations=moves - moves_of_updates,
        migrations_of_updates=moves_of_updates,
        restarts=sum(stop["why"] != "migrated" for stop in stops),
        days_without_record=sum(not _has_valid_record(truth, records, noon) for noon in _noons(truth, spell)),
        chores=tuple(chores),
    )


def _noons(truth: Truth, spell: Spell) -> range:
    """Return the moments in the spell at which it is 12:00 UTC."""
    begin = int(spell.begin)
    until_noon = (DAY // 2 - truth.beginning["epoch_utc"] - begin) % DAY
    return range(begin + until_noon, int(spell.end), DAY)


def _has_valid_record(truth: Truth, records: Sequence[Record], moment: float) -> bool:
    """Return whether the newest record at that moment is complete, hasn't expired, and is newer than each update."""
    epoch = truth.beginning["epoch_utc"]

    def written(record: Record) -> float:
        return datetime.fromisoformat(record.stored["at"]).timestamp() - epoch

    newest = [record for record in records if written(record) <= moment][-1]
    if not newest.is_complete or any(written(newest) < line["at"] <= moment for line in truth.of("version_is")):
        return False
    return epoch + moment < datetime.fromisoformat(f"{newest.until}T00:00:00Z").timestamp() + DAY
