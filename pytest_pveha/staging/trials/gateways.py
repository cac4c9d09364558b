"""Where a guest's gateway probably is. A wrong guess does no harm, because only an address that responds counts."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from ipaddress import IPv4Interface
from typing import Final

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.guests.guest_devices import NicLink, hardware
from pytest_pveha.staging.trials.survey import TrialSurvey

_MOST: Final = 4
_CONFIGURED: Final = re.compile(r"\bgw=(\d+\.\d+\.\d+\.\d+)")


def likely_gateways(survey: TrialSurvey, link: NicLink, guests: Mapping[str, str]) -> list[str]:
    """Return the IPv4 gateways in these guests' configurations, then the first and last address of their subnets."""
    named, own = list[str](), list[IPv4Interface]()
    for sid, node in guests.items():
        config = survey.production.get(sid, {})  # a guest that is down has no address
        for key, nic in config.items():
            if link in hardware({key: nic}).links:
                cloud_init = config.get(key.replace("net", "ipconfig"), "")
                named += _CONFIGURED.findall(f"{nic},{cloud_init}")
                own += _addresses(survey, sid, node, nic)
    subnets = sorted({address.network for address in own if not (address.is_loopback or address.is_link_local)})
    usual = [str(subnet[place]) for subnet in subnets if subnet.num_addresses > 2 for place in (1, -2)]
    of_guests = {str(address.ip) for address in own}
    return [address for address in dict.fromkeys(named + usual) if address not in of_guests][:_MOST]


def _addresses(survey: TrialSurvey, sid: str, node: str, nic: str) -> Iterator[IPv4Interface]:
    with suppress(SiteError):  # a VM without an agent tells none
        for (_, mac), addresses in survey.site.cluster.cards(sid, node).items():
            if mac in nic.lower():
                yield from (address for address in addresses if isinstance(address, IPv4Interface))
