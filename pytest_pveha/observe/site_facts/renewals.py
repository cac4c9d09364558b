"""What somebody must renew to keep an unattended job working: token, standing consent and pinned certificates."""

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.terms.pasteable_paths import shell_word
from pytest_pveha.terms.refusals import TOKEN_EXPIRES, refusal

NOTICE: Final = timedelta(days=31)
"""How long before an expiry the warning begins."""

_LONGEST_RUN: Final = timedelta(days=1)
_HEALING: Final = timedelta(hours=1)
"""How long the token must outlast the tests. Unlike the consent, it leaves no grace for a slow heal."""

_NEVER: Final = 10**11
"""Seconds since 1970 that still make a date. Proxmox VE accepts any number, such as milliseconds."""

_CONTACT: Final = 5.0
"""Seconds for an endpoint to show its certificate."""


def renewals(inventory: InventoryFile, site: Site) -> list[str]:
    """Return all warnings, after a request to each endpoint."""

    def ask(endpoint: str) -> None:
        with suppress(SiteError):  # other checks report an endpoint that is down
            site.cluster.membership(site.clock.deadline(_CONTACT), at=endpoint)

    if site.cluster.proxmox:
        in_parallel(site.cluster.endpoints, ask)
    return [*expiring(inventory, site), *unknown_certificates(site)]


def expiring(inventory: InventoryFile, site: Site) -> list[str]:
    """Return a warning for the token and for the standing consent, if it expires within a month."""
    now = _now(site)
    return [*_token(site, now), *_consent(inventory, now)]


def require_lasting_token(inventory: InventoryFile, site: Site) -> None:
    """Raise PreflightRefused if the token may expire during a run in the consent's present or next window."""
    if (consent := inventory.model.consent) is None:
        return
    opens, closes = consent.opening(_now(site))
    if closes <= opens:  # that consent refuses every test
        return
    needed = min(closes, opens + _LONGEST_RUN) + _HEALING
    for account, expiry in _expiries(site).items():
        if expiry < needed:
            raise refusal(
                TOKEN_EXPIRES,
                f"{_called(account)} expires on {expiry:%F at %H:%M} UTC, and a run may need it until "
                f"{needed.astimezone(UTC):%F at %H:%M} UTC to heal the cluster",
            )


def unknown_certificates(site: Site) -> list[str]:
    """Return a warning for each endpoint that has shown an unknown certificate so far. It sends no request."""
    return [f"the API of {name} isn't used, because the {why}" for name, why in sorted(site.cluster.distrusted.items())]


def _now(site: Site) -> datetime:
    return datetime.fromisoformat(site.clock.now().iso())


def _expiries(site: Site) -> dict[str, datetime]:
    """Return when the API token and its user expire; nothing if that can't be read."""
    if not site.cluster.proxmox:
        return {}
    try:
        expiries = site.cluster.token_expiries()
    except SiteError:  # a token that doesn't work is reported by whatever needs it
        return {}
    return {account: datetime.fromtimestamp(min(seconds, _NEVER), UTC) for account, seconds in expiries.items()}


def _called(account: str) -> str:
    return f"the API token {account}" if "!" in account else f"the API token's user {account}"


def _token(site: Site, now: datetime) -> Iterator[str]:
    """Yield a warning for the API token and for its user, if that expires within ``NOTICE``."""
    for account, expiry in _expiries(site).items():
        if expiry > now + NOTICE:
            continue
        user, _, token = account.partition("!")
        change = f"user token modify {user} {token}" if token else f"user modify {user}"
        yield (
            f"{_called(account)} expires on {expiry:%F}, and then neither a run nor `pveha heal` works. "
            f"Extend it on any node with `pveum {change} --expire $(date -d '1 year' +%s)`"
        )


def _consent(inventory: InventoryFile, now: datetime) -> Iterator[str]:
    """Yield a warning if the standing consent has expired, or expires within ``NOTICE``."""
    consent = inventory.model.consent
    if consent is None or not consent.is_standing or consent.not_after > now + NOTICE:
        return
    expires = "expires" if consent.not_after > now else "expired"
    yield (
        f"the standing consent {expires} on {consent.not_after:%F}, and no test can run without it. Have a later "
        f"`consent.not_after` approved, and write it into {shell_word(inventory.path)}"
    )
