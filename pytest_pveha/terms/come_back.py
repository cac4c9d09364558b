"""The findings about whether production guests would come back."""

from __future__ import annotations

from typing import Final

from pytest_pveha.terms.finding import define

QUESTION: Final = "Would it come back?"

_FASTER: Final = "Shorten the boot of {subject} and measure that again, or agree on a longer RTO"

WOULD_MISS_RTO: Final = define(
    "would-miss-rto",
    "{subject} would miss its RTO of {rto:duration}, because its recovery would take at least {least:duration}",
    _FASTER,
)
MAY_MISS_RTO: Final = define(
    "may-miss-rto",
    "{subject} may miss its RTO of {rto:duration}, because its recovery can take {latest:duration} if its node is the "
    "CRM master",
    _FASTER,
    "warning",
)
NOTHING_UNDER_HA: Final = define(
    "nothing-under-ha",
    "no production guest is under HA, so none would restart on another node",
    "Add the guests that must survive their node with “ha-manager add”",
    "warning",
)
