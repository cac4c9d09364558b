"""Read the options with which a plan asks for shutdowns and restarts."""

import pytest

from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.permissions import (
    KEEP_RUNNING,
    MAY_RESTART,
    MAY_SHUT_DOWN,
    OPTIONS,
    Permissions,
    guest_ids,
    pytest_option,
)


def given_guests(config: pytest.Config) -> dict[str, list[str]]:
    """Return the guests of each of these options. Raises pytest.UsageError if one has no list of ids."""
    given = {}
    for option in OPTIONS:
        text = config.getoption(pytest_option(option))
        try:
            given[option] = guest_ids(text) if text else []
        except ValueError as error:
            raise pytest.UsageError(f"{option}: {error}") from None
    return given


def asked_permissions(config: pytest.Config) -> Permissions:
    """Return what the options allow. Raises pytest.UsageError if they contradict each other."""
    given = {option: frozenset(sids) for option, sids in given_guests(config).items()}
    if both := sorted(given[KEEP_RUNNING] & (given[MAY_SHUT_DOWN] | given[MAY_RESTART])):
        raise pytest.UsageError(f"{KEEP_RUNNING} has {both[0]}, which another option lets us stop; remove one of them")
    if containers := sorted(sid for sid in given[MAY_RESTART] if not GuestId.of(sid).is_vm):
        raise pytest.UsageError(f"{MAY_RESTART} takes only VMs; remove {containers[0]}, which restarts when it moves")
    return Permissions(given[MAY_SHUT_DOWN], given[MAY_RESTART], given[KEEP_RUNNING])
