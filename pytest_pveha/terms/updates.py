"""The names in the journal of a run that watches the site's own update, and injects nothing."""

from __future__ import annotations

from typing import Final

WATCH: Final = "watch"
"""The scope of such a run."""
UPDATE: Final = "update"
"""The id of its only test, and that test's name in ``objectives.scenarios``."""

CLEAN: Final = "clean"
RESET: Final = "reset"
UNKNOWN: Final = "unknown"
"""How a node went down: the values of ``shutdown/NODE``."""
