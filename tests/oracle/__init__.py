"""Holds each simulated ``run``, ``update`` and ``heal`` to our five promises, by the simulator's own record.

    watching = watch(folder)
    ...  # the command runs, with its inventory, state, runtime files and reports below that folder
    watching.check(words, exit_code, output)

Each promise has a file. The oracle reads plain JSON and YAML, and imports nothing of the product.
``signed_record`` judges acceptance records. It needs forks of the site, so only the histories ask it.
"""

from tests.oracle.violation import Broken, Violation
from tests.oracle.watching import Watch, violations, watch

__all__ = ["Broken", "Violation", "Watch", "violations", "watch"]
