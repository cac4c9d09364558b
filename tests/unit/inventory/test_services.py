"""Services, guests without HA, and probes with a pace of their own: what they become, and what is refused."""

from pathlib import Path

import pytest

from pytest_pveha.base.errors import InventoryError
from pytest_pveha.handles.connect import probed
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.run.selection.targets import targets

SITE = """
site: {name: lab}
cluster: {name: lab}
nodes: {pve1: {}, pve2: {}, pve3: {}}
guests:
  - {id: "vm:111", tier: gold, ha: false}
  - id: "vm:101"
    tier: gold
    probes:
      - tcp: {host: 192.0.2.1, port: 25, timeout: 4 s}
      - http: {url: "http://192.0.2.1/", timeout: 8 s}
      - http: {url: "https://192.0.2.1/", contains: In stock}
      - command: {run: [./check, "5"], expect: [0, 1], every: 500 ms}
services:
  dns: {members: ["vm:101", "vm:111"], rto: 10 s}
objectives: {tiers: {gold: {rto: 5 min}}}
simulator: {}
"""


def loaded(text: str) -> InventoryFile:
    return load(Path("site.yml"), text.encode())


def test_a_guest_without_ha_may_go_down_and_is_no_target() -> None:
    site = loaded(SITE)
    assert [guest.id for guest in site.model.ha_guests] == ["vm:101"]
    assert targets(site, "all", ["other"])["guest"] == ["vm:101"]


def test_a_probe_with_a_timeout_gets_no_impatient_connections() -> None:
    guest = probed("vm:101", loaded(SITE).model.guests[1].probes, Path("/etc/pveha"))
    assert [port.port for port in guest.probes] == [443]
    assert [(port.port, port.timeout) for port in guest.slow_ports] == [(25, 4)]
    assert [(page.timeout, page.contains) for page in guest.pages] == [(8, ""), (None, "In stock")]
    assert [(one.words, one.expect, one.every, one.timeout) for one in guest.clients] == [
        (("./check", "5"), (0, 1), 0.5, 3)
    ]


@pytest.mark.parametrize(
    ("old", "new", "where"),
    [
        ('"vm:111"], rto', '"vm:112"], rto', "services.dns.members[1]"),
        ('"vm:111"], rto', '"vm:101"], rto', "services.dns.members[1]"),
        (', "vm:111"], rto', "], rto", "services.dns.members"),
        ("rto: 10 s", "rto: 10 s, needs: majority", "services.dns.needs"),
        ("rto: 10 s", "rto: 10 s, probes: [{agent: true}]", "services.dns.probes[0]"),
        ("rto: 10 s", "rto: 10 s, probes: [{}]", "services.dns.probes[0]"),
        ("ha: false", "ha: false, canary: true", "guests[0].ha"),
        ("timeout: 8 s", "timeout: 5 min", "probes[1].http.timeout"),
        ("500 ms", "1 ms", "probes[3].command.every"),
        ('[./check, "5"]', "./check 5", "probes[3].command.run"),
        ("[0, 1]", "[127]", "probes[3].command.expect[0]"),
    ],
)
def test_a_mistake_is_named_with_its_place(old: str, new: str, where: str) -> None:
    with pytest.raises(InventoryError) as caught:
        loaded(SITE.replace(old, new))
    assert f"{where}: " in str(caught.value)
