"""Drivers of BMCs and PDUs: each has its own keys in the inventory, and registers itself."""

import json
from pathlib import Path
from typing import Literal

import pytest
from jsonschema import Draft202012Validator

from pytest_pveha.base.errors import InventoryError
from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.driver import BmcDriver, Place
from pytest_pveha.inventory import driver, json_schema, load
from tests.support.inventory_texts import REAL


class Acme(BmcDriver):
    """A BMC of a site's own kind."""

    driver: Literal["acme"]
    """Acme's own protocol."""
    slot: int
    """Slot of the node's board."""

    def connect(self, place: Place) -> Bmc:
        raise NotImplementedError


del driver.Bmc.registered["acme"]  # other tests see our own drivers alone


@pytest.fixture
def acme(monkeypatch: pytest.MonkeyPatch) -> None:
    """The driver is there, as when its package is installed."""
    monkeypatch.setitem(driver.Bmc.registered, "acme", Acme)


def refusal(tmp_path: Path, keys: str) -> str:
    """What is wrong with an inventory whose first BMC has these keys, too."""
    path = tmp_path / "site.yml"
    path.write_text(REAL.replace("bmc: {", f"bmc: {{{keys}, ", 1))
    with pytest.raises(InventoryError) as caught:
        load(path)
    return str(caught.value).partition(": ")[2]


@pytest.mark.usefixtures("acme")
def test_a_driver_has_its_own_keys(tmp_path: Path) -> None:
    """They are validated by its model, with the same messages as ours, and other drivers' keys are refused."""
    path = tmp_path / "site.yml"
    path.write_text(REAL.replace("bmc: {", "bmc: {driver: acme, slot: 3, ", 1))
    block = load(path).model.nodes["pve1"].bmc
    assert isinstance(block, Acme)
    assert block.slot == 3
    where = "nodes.pve1.bmc"
    assert refusal(tmp_path, "driver: acme") == f"{where}.slot: is missing; expected: Slot of the node's board"
    assert refusal(tmp_path, "driver: acme, slot: x") == f"{where}.slot: is text; expected a whole number"
    said = refusal(tmp_path, "driver: acme, slot: 3, cipher: 3")
    assert said == f"{where}.cipher: is for driver ipmi, and the driver is acme; remove it"
    assert refusal(tmp_path, "slot: 3") == f"{where}.slot: is for driver acme, and the driver is ipmi; remove it"
    assert "did you mean `slot`? expected one of driver, address, " in refusal(tmp_path, "driver: acme, slott: 3")


@pytest.mark.slow
@pytest.mark.usefixtures("acme")
@pytest.mark.parametrize(
    ("keys", "valid"),
    [
        ({"driver": "acme", "slot": 3}, True),
        ({"driver": "acme"}, False),
        ({"driver": "acme", "slot": 3, "cipher": 3}, False),
        ({"slot": 3}, False),
        ({"cipher": 3}, True),
        ({"driver": "redfish", "system": "7", "privilege": "OPERATOR"}, True),
        ({"driver": "redfish", "cipher": 3}, False),
        ({"driver": "other"}, False),
    ],
)
def test_the_schema_knows_each_driver_s_keys(keys: dict[str, object], valid: bool) -> None:
    """Editors accept a key only beside its driver."""
    schema = {"$ref": "#/$defs/Bmc", "$defs": json.loads(json.dumps(json_schema()["$defs"]))}
    assert Draft202012Validator(schema).is_valid(keys) is valid


@pytest.mark.usefixtures("acme")
def test_two_drivers_of_one_name_are_refused() -> None:
    """Nobody could say which of them switches the power."""
    with pytest.raises(ValueError, match=r"driver acme of .* is already in .*test_drivers; rename one"):

        class Other(BmcDriver):
            driver: Literal["acme"]

            def connect(self, place: Place) -> Bmc:
                raise NotImplementedError


def test_redfish_may_have_a_privilege(tmp_path: Path) -> None:
    """It has no effect there, but earlier versions accepted it."""
    path = tmp_path / "site.yml"
    path.write_text(REAL.replace("bmc: {", "bmc: {driver: redfish, privilege: ADMINISTRATOR, ca_file: ca.pem, ", 1))
    assert load(path).model.nodes["pve1"].bmc is not None


def test_every_driver_describes_its_keys() -> None:
    """The schema and the reference show the descriptions."""
    for kind in (driver.Bmc, driver.Pdu):
        for model in kind.known().values():
            assert all(field.description for field in model.model_fields.values()), model
