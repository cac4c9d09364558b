"""What a run is for, and how many targets its tests get. A consent names both."""

from typing import Final, Literal, get_args

Purpose = Literal["quick", "acceptance", "night", "update", "update-and-acceptance"]
QUICK: Final = "quick"
ACCEPTANCE: Final = "acceptance"
NIGHT: Final = "night"
UPDATE: Final = "update"
UPDATE_AND_ACCEPTANCE: Final = "update-and-acceptance"
PRESETS: Final = (QUICK, ACCEPTANCE)
OF_UPDATES: Final = (UPDATE, UPDATE_AND_ACCEPTANCE)
OF_ACCEPTANCES: Final = (ACCEPTANCE, UPDATE_AND_ACCEPTANCE)

PURPOSES: Final[dict[str, str]] = {
    QUICK: "the six classic tests, once each",
    ACCEPTANCE: "the classic tests, the loss of each node, and restores",
    NIGHT: "every test with the granted faults",
    UPDATE: "an update of the nodes",
    UPDATE_AND_ACCEPTANCE: "updates, and the tests of the acceptance",
}
_ALSO_ALLOWED: Final[dict[str, tuple[str, ...]]] = {
    ACCEPTANCE: (QUICK,),
    NIGHT: (ACCEPTANCE, QUICK),
    UPDATE_AND_ACCEPTANCE: (UPDATE, ACCEPTANCE, QUICK),
}

Scope = Literal["one-per-role", "covering", "one-per-room", "all"]
SCOPES: Final[tuple[str, ...]] = get_args(Scope)
"""From the smallest to the largest."""
SMALL_SCOPES: Final = SCOPES[:2]
SCOPE_MEANINGS: Final = {
    "one-per-role": "one node of each role",
    "covering": "every node once",
    "one-per-room": "one node of each room",
    "all": "every target",
}


def includes(granted: str, wanted: str) -> bool:
    """Return whether a consent for one purpose also allows the other."""
    return granted == wanted or wanted in _ALSO_ALLOWED.get(granted, ())


def includes_scope(granted: str, wanted: str, *, cuts_off_several: bool) -> bool:
    """Return whether a consent for one scope also allows the other.

    ``covering`` takes the power from every node, which ``one-per-room`` doesn't, but it cuts off only single nodes.

    Args:
        cuts_off_several: whether the other scopes cut off several nodes at once on this site.
    """
    if granted in (wanted, "all"):
        return True
    # ``one-per-role`` is the smallest scope, so the others include it, with that one exception
    return wanted == "one-per-role" and not (granted == "covering" and cuts_off_several)
