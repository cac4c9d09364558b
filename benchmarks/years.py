"""The table of what a year costs each of three lived-in sites."""

from collections import Counter
from collections.abc import Callable, Iterator
from itertools import islice

from tests.proof.generated.years.costs import MOST_CUTS, MOST_MIGRATIONS, Cost
from tests.proof.generated.years.year import SITES, accepted_site


def print_table(months: int, say: Callable[[str], None]) -> bool:
    """Print each month as it ends, and each site's table. A site stops at its first miss. Return whether none has."""
    is_good = True
    for seed, uses_update in SITES.items():
        with accepted_site(seed, uses_update=uses_update) as year:
            say(f"year of site {seed}, {'with' if uses_update else 'without'} `pveha update`: {year.description}")
            for month in islice(year.months(), months):
                say(f"  {month}")
                if month.faults:
                    break
        say(f"  guests that came: {len(year.added)}; that went: {len(year.retired)}")
        for row in _rows(month.cost):
            say(f"  {row}")
        for fault in month.faults:
            say(f"  MISSED: {fault}")
        is_good &= not month.faults
    return is_good


def _rows(cost: Cost) -> Iterator[str]:
    chores = ", ".join(f"{times} to {chore}" for chore, times in Counter(cost.chores).items())
    yield f"power cuts: {cost.power_cuts} (goal: at most {MOST_CUTS}), and {cost.fences} other sudden losses of a node"
    yield (
        f"live migrations of production: {cost.migrations} by the job (goal: at most {MOST_MIGRATIONS}, and none with "
        f"`pveha update`), and {cost.migrations_of_updates} by `pveha update`; {cost.restarts} clean stops"
    )
    yield f"days without a valid record: {cost.days_without_record} (goal: 0 with `pveha update`)"
    yield f"times that a person must type or sign: {chores or 0} (goal: only for a new exception or container)"
