"""Each mistake in the block test_guests gets one message at its key."""

from pathlib import Path

import pytest

from pytest_pveha.base.errors import InventoryError
from pytest_pveha.inventory import load
from tests.support.inventory_texts import SIMULATED

BRIDGED = "ids: [9100, 9139], bridge: vmbr0"
RESTORES = "backup: {storage: pbs, restore: {ids: [9000, 9099], storage: shared}}\n"


def inventory(block: str) -> bytes:
    return f"{SIMULATED}\n{RESTORES}test_guests: {{{block}}}\n".encode()


@pytest.mark.parametrize(
    ("block", "key"),
    [
        ("ids: [9139, 9100]", ".ids"),
        ("ids: [9099, 9139]", ".ids"),
        ("ids: [99, 120]", ".ids[0]"),
        ("ids: [9100, 9139], template: 900", ".template"),
        ("ids: [9100, 9139], vlan: 20", ""),
        (BRIDGED, ".bridge"),
        (f"{BRIDGED}, addresses: [192.0.2.50]", ".addresses[0]"),
        (f"{BRIDGED}, addresses: [192.0.2.50/24, 192.0.2.50/25]", ".addresses[1]"),
        (f"{BRIDGED}, addresses: [192.0.2.1/24], gateway: 192.0.2.1", ".addresses[0]"),
        (f"{BRIDGED}, addresses: [192.0.2.50/24], gateway: 198.51.100.1", ".gateway"),
        (f"{BRIDGED}, addresses: [192.0.2.50/24], gateway: router.example", ".gateway"),
    ],
)
def test_mistake_is_refused_at_its_key(block: str, key: str) -> None:
    with pytest.raises(InventoryError) as refused:
        load(Path("site.yml"), inventory(block))
    findings = [line.split(": ")[1] for line in str(refused.value).splitlines() if "site.yml:" in line]
    assert findings == [f"test_guests{key}"]


def test_addresses_may_be_ipv6() -> None:
    block = f'{BRIDGED}, addresses: ["2001:DB8::50/64"], gateway: "2001:db8::1"'
    assert load(Path("site.yml"), inventory(block)).model.test_guests.addresses == ("2001:db8::50/64",)
