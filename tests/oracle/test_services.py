"""The oracle holds a proven guest to all that its row promises, and to no more."""

from math import inf

import pytest

from tests.oracle import services
from tests.oracle.services import Return
from tests.oracle.signed_record import Record

SHOP = "vm:101"
NAMES = "vm:102"


@pytest.mark.parametrize(
    ("boot", "serves", "responds", "name_server", "is_late"),
    [
        pytest.param({}, 300, 300, 400, False, id="in time"),
        pytest.param({}, 301, 200, 200, True, id="a late worker"),
        pytest.param({"services": {"from_network": True}}, inf, 300, 200, False, id="only its ports are promised"),
        pytest.param({"services": {"from_network": True}}, 301, 301, 200, True, id="a late port"),
        pytest.param({"group": {"also_asked": [NAMES]}}, 200, 200, 301, True, id="a late name server"),
        pytest.param({"group": {"also_asked": ["vm:103"]}}, 200, 200, 301, False, id="a log server outside HA"),
    ],
)
def test_what_counts_as_late(boot: dict, serves: float, responds: float, name_server: float, is_late: bool) -> None:
    proven = [{"id": SHOP, "kind": "guest", "state": "proven"}]
    rows = [{"guest": SHOP, "expected": [120, 300], "boot": boot}]
    record = Record({"completeness": {"requirements": proven}, "come_back": {"guests": rows}}, 0)
    returns = {SHOP: Return(serves, responds, True), NAMES: Return(name_server, name_server, True)}
    assert bool(list(services.check(record, returns))) is is_late
