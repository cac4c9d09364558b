"""On a cluster without HA guests, ``pveha init`` asks which VLANs they will use."""

from pathlib import Path

import pytest

from pytest_pveha.cli.describe.interview import fill_in
from pytest_pveha.cli.describe.yaml_text import YamlText
from pytest_pveha.inventory import load
from tests.unit.cli.describe.test_power_control import Typist, site


@pytest.mark.parametrize(
    ("answers", "vlans"),
    [
        (["20, 30-32 7", ""], {"vmbr0": (7, 20, 30, 31, 32)}),
        (["", "4094"], {"vmbr1": (4094,)}),
        (["0", "4095", "9-8", "office", "2-4094", ",", "20", ""], {"vmbr0": (20,)}),
        (["", ""], {}),
    ],
)
def test_each_bridge_is_asked_for_until_the_answer_is_usable(answers: list[str], vlans: dict[str, object]) -> None:
    draft = site()
    person = Typist("", *answers, "n", "", "")
    draft.put("test_guests", "ids", value=[9100, 9139])
    draft.bridges_for_vlans = ["vmbr0", "vmbr1"]
    fill_in(draft, person, "root")
    text = YamlText(draft).inventory([])
    block = load(Path("s.yml"), text.encode()).model.test_guests
    assert block is not None
    assert (block.try_vlans, person.left, "missing: try_vlans" in text) == (vlans, [], not vlans)
