"""The warnings before the token or the standing consent expires."""

import json
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.base.errors import AuthRefused, PreflightRefused
from pytest_pveha.cli.describe.lasting_trust import host_for
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.inventory import load
from pytest_pveha.observe.site_facts.renewals import expiring, require_lasting_token
from tests.support.moves_kit import CONSENT, INVENTORY

NOW = datetime(2027, 3, 1, tzinfo=UTC)


def in_days(days: int | None) -> int:
    return 0 if days is None else int((NOW + timedelta(days=days)).timestamp())


def site_with(users: list[dict[str, Any]] | Exception, consent: object) -> tuple[Any, Any]:
    def get(path: str, **_: object) -> SimpleNamespace:
        if isinstance(users, Exception):
            raise users
        return SimpleNamespace(value=users)

    cluster = Cluster(cast("Any", SimpleNamespace(user="ha@pve!run", get=get)))
    site = SimpleNamespace(cluster=cluster, clock=SimpleNamespace(now=lambda: Instant(0, in_days(0) * SECOND)))
    inventory = SimpleNamespace(model=SimpleNamespace(consent=consent), path=Path("site.yml"))
    return inventory, site


def warnings(users: list[dict[str, Any]] | Exception, consent: object = None) -> list[str]:
    return expiring(*site_with(users, consent))


MONDAY_NIGHT = {"window": {"days": ["mon"], "opens": "22:00", "closes": "04:00", "zone": "UTC"}}


@pytest.mark.parametrize(
    ("consent", "hours", "is_refused"),
    [
        (MONDAY_NIGHT, 24, True),
        (MONDAY_NIGHT, 28.5, True),
        (MONDAY_NIGHT, 29, False),
        ({"not_after": "2027-03-01T03:00:00Z"}, 4, False),
        ({}, 24, True),
        ({}, 26, False),
        ({}, 10**9, False),
    ],
)
def test_the_token_must_outlast_the_window(consent: dict[str, Any], hours: float, is_refused: bool) -> None:
    users = [{"userid": "ha@pve", "tokens": [{"tokenid": "run", "expire": in_days(0) + int(hours * 3600)}]}]
    given = load(Path("site.yml"), json.dumps(INVENTORY | {"consent": CONSENT | consent}).encode()).model.consent
    with pytest.raises(PreflightRefused) if is_refused else nullcontext():
        require_lasting_token(*site_with(users, given))


@pytest.mark.parametrize(
    ("user", "token", "commands"),
    [
        (None, None, []),
        (32, 32, []),
        (None, 31, ["pveum user token modify ha@pve run --expire"]),
        (3, 400, ["pveum user modify ha@pve --expire"]),
    ],
)
def test_our_token_and_its_user_are_announced_a_month_ahead(
    user: int | None, token: int | None, commands: list[str]
) -> None:
    tokens = [{"tokenid": "old", "expire": in_days(1)}, {"tokenid": "run", "expire": in_days(token)}]
    others = {"userid": "guest@pve", "expire": in_days(1), "tokens": None}
    found = warnings([others, {"userid": "ha@pve", "expire": in_days(user), "tokens": tokens}])
    assert len(found) == len(commands)
    assert all(command in warning for command, warning in zip(commands, found, strict=True))


@pytest.mark.parametrize("users", [[], AuthRefused("403")])
def test_an_expiry_that_cannot_be_read_stops_nothing(users: list[dict[str, Any]] | Exception) -> None:
    assert warnings(users) == []


@pytest.mark.parametrize(
    ("is_standing", "days", "said"),
    [(True, 32, ""), (True, 31, "expires on 2027-04-01"), (True, -1, "expired on 2027-02-28"), (False, 1, "")],
)
def test_only_a_standing_consent_is_announced(*, is_standing: bool, days: int, said: str) -> None:
    found = warnings([], SimpleNamespace(is_standing=is_standing, not_after=NOW + timedelta(days=days)))
    assert [said in warning for warning in found] == [True] * bool(said)


@pytest.mark.parametrize(
    ("address", "names", "host"),
    [
        ("10.0.0.1", ("127.0.0.1", "pve1", "10.0.0.1"), "10.0.0.1"),
        ("fd00::1", ("fd00:0000:0000:0000:0000:0000:0000:0001",), "fd00::1"),
        ("10.0.0.1", ("pve1", "cluster.example.org", "pve1.example.org"), "pve1.example.org"),
        ("10.0.0.1", ("*.example.org",), "pve1.example.org"),
        ("10.0.0.1", ("pve10.example.org",), ""),
    ],
)
def test_init_asks_a_node_by_a_host_that_its_certificate_names(address: str, names: tuple[str, ...], host: str) -> None:
    assert host_for("PVE1", address, names) == host
