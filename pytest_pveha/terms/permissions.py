"""What the owner allows on the command line of a plan, so that its consent asks for it."""

import re
from dataclasses import dataclass
from typing import Final

MAY_SHUT_DOWN: Final = "--may-shut-down"
MAY_RESTART: Final = "--may-restart"
KEEP_RUNNING: Final = "--keep-running"

RESTART_TAG: Final = "pveha-restart"
"""A standing consent lets guests with this tag restart, so that a new container needs no new consent."""

OPTIONS: Final = {
    MAY_SHUT_DOWN: "ask to shut down these guests if they can't leave their node, or if memory is short",
    MAY_RESTART: "ask to restart these VMs once on another node, so that their boot is timed",
    KEEP_RUNNING: "don't ask to shut down or restart these guests, and withdraw an earlier yes",
}
"""Each option of ``pveha plan`` that takes guests → its help."""


@dataclass(frozen=True, slots=True)
class Permissions:
    """The guests of these options."""

    shut_down: frozenset[str] = frozenset()
    restart: frozenset[str] = frozenset()
    keep_running: frozenset[str] = frozenset()


def pytest_option(option: str) -> str:
    """Return the name that one of these options has in pytest."""
    return f"--pveha-plan-{option.removeprefix('--')}"


def guest_ids(text: str) -> list[str]:
    """Return the ids in a text like ``vm:101,ct:102``. Raises ValueError if it has anything else."""
    ids = [word.strip() for word in text.split(",")]
    if not all(re.fullmatch(r"(vm|ct):[1-9][0-9]*", sid) for sid in ids):
        raise ValueError(f"expected the ids of guests, such as vm:101,ct:102, but got {text!r}")
    return ids
