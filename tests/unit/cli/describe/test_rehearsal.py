"""The simulated copy of a site has its names, and nothing by which the real site could be reached."""

from pathlib import Path

from pytest_pveha.cli.describe.draft import Draft, by_id
from pytest_pveha.cli.describe.files import data_of
from pytest_pveha.cli.describe.rehearsal import rehearsal
from pytest_pveha.cli.describe.yaml_text import YamlText
from pytest_pveha.inventory import load
from pytest_pveha.inventory.power import controls

EXAMPLE = Path(__file__).parents[4] / "inventories" / "example-prod.yml"


def test_a_copy_of_the_example() -> None:
    """An inventory with every block becomes a valid simulated one without addresses and secrets."""
    written = by_id(data_of(EXAMPLE))
    text = YamlText(Draft(rehearsal(written, None))).inventory(["a copy"])
    copy = load(Path("copy.yml"), text.encode())
    site = load(EXAMPLE)
    assert copy.simulated
    assert copy.name == "example-prod-rehearsal"
    assert list(copy.model.nodes) == list(site.model.nodes)
    assert [(guest.id, guest.name, guest.tier) for guest in copy.model.guests] == [
        (guest.id, guest.name, guest.tier) for guest in site.model.guests
    ]
    assert copy.model.objectives == site.model.objectives
    assert copy.model.simulator is not None
    assert (copy.model.simulator.links, copy.model.simulator.pdus) == (2, True)
    for secret in ("192.0.2.1", "198.51.100.1", "env:", " file:", "cmd:", "/usr/local/bin", "keys/", "https:"):
        assert secret not in text


def test_a_long_name_stays_valid() -> None:
    """A site's name has at most 63 characters."""
    written = by_id(data_of(EXAMPLE))
    written["site"]["name"] = "a" * 63
    assert len(rehearsal(written, None)["site"]["name"]) == 63


def test_only_nodes_with_a_pdu_have_one_in_the_copy() -> None:
    written = by_id(data_of(EXAMPLE))
    for node in written["nodes"].values():
        node.pop("pdu", None)
    written["nodes"]["pve2"]["pdu"] = {"off": ["true"], "on": ["true"]}
    text = YamlText(Draft(rehearsal(written, None))).inventory(["a copy"])
    copy = load(Path("copy.yml"), text.encode()).model
    assert [name for name, has in controls(copy).items() if has.pdu] == ["pve2"]


def test_only_nodes_with_a_bmc_have_one_in_the_copy() -> None:
    written = by_id(data_of(EXAMPLE))
    written["nodes"]["pve1"].pop("bmc")
    written["levels"] = {"softdog": {"level": "fail", "reason": "our standard"}}
    text = YamlText(Draft(rehearsal(written, None))).inventory(["a copy"])
    copy = load(Path("copy.yml"), text.encode()).model
    assert {name: has.bmc for name, has in controls(copy).items()} == {"pve1": False, "pve2": True, "pve3": True}
    assert list(copy.levels) == ["softdog"]


def test_a_copy_asks_no_real_storage_for_its_health() -> None:
    written = by_id(data_of(EXAMPLE))
    written["storages"] = {"drbd": {"healthy": ["x"]}, "vsan": {"healthy": ["x"], "redundant": True}, "nas": {}}
    assert rehearsal(written, None)["storages"] == {"vsan": {"redundant": True}, "nas": {}}


def test_the_copy_numbers_its_links_as_the_simulator_does() -> None:
    written = by_id(data_of(EXAMPLE))
    without_gap = rehearsal(written, None)
    written["networks"]["corosync2"] = written["networks"].pop("corosync1")
    assert rehearsal(written, None) == without_gap
