"""What changed on a site is told by key, and an update leaves what people wrote."""

from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.errors import InventoryError, UsageError
from pytest_pveha.cli.describe.changes import InventoryChange, apply, changes
from pytest_pveha.cli.describe.draft import Draft, by_id
from pytest_pveha.cli.describe.files import data_of, record_of, recorded, updated, write_new
from pytest_pveha.cli.describe.forwards import Forwards
from pytest_pveha.cli.output import write_file

BEFORE = {
    "site": {"name": "lab"},
    "nodes": {"pve1": {"address": "192.0.2.11", "ssh": {"host_key": "ssh-ed25519 AAAA"}}},
    "guests": {"vm:101": {"name": "web", "tier": "gold"}, "vm:102": {"name": "db", "tier": "gold"}},
    "ceph": {"pools": ["a", "b"]},
}
WRITTEN = """\
# ours
site: {name: lab}
cluster:
  name: lab
  api:
    endpoints: [192.0.2.11, 192.0.2.12]
    token_id: "pveha@pve!run"
    token_secret: env:TOKEN
    ca_file: ca.pem
nodes:
  pve1:
    address: 192.0.2.99   # the other network
    ssh: {host_key: ssh-ed25519 AAAA}
guests:
  # the shop
  - {id: vm:101, name: web, tier: gold, probes: [{icmp: {host: 192.0.2.101}}]}
  - {id: vm:102, name: db, tier: gold, probes: [{icmp: {host: 192.0.2.102}}]}
objectives:
  tiers: {gold: {rto: 4 min}}  # as promised
ceph: {pools: [b, a]}
"""


def now(**blocks: Any) -> Draft:
    """The site as it was, but for these blocks."""
    return Draft({**BEFORE, **blocks})


def said(found: Draft) -> list[str]:
    """The changes since ``BEFORE``, in words."""
    return [str(change) for change in changes(BEFORE, found)]


def test_nothing_changed() -> None:
    """The order of a list is no change."""
    assert said(now(ceph={"pools": ["b", "a"]})) == []


def test_each_change_is_named_by_its_key() -> None:
    """New, gone, and other values."""
    guests = {"vm:101": {"name": "shop", "tier": "gold"}, "vm:103": {"name": "mail"}}
    assert said(now(guests=guests)) == [
        "guests.vm:101.name: web -> shop",
        "guests.vm:102: gone, was {name: db, tier: gold}",
        "guests.vm:103: new: {name: mail}",
    ]


def test_guesses_are_made_once_and_silence_is_no_change() -> None:
    """A new guess doesn't replace an old one, and a block that couldn't be read isn't called gone."""
    found = now(guests={**BEFORE["guests"], "vm:101": {"name": "web", "tier": "silver"}})  # type: ignore[dict-item]
    found.guesses["guests", "vm:101", "tier"] = "how much it matters"
    del found.data["ceph"]
    found.unread["ceph",] = "no answer"
    assert said(found) == []


def test_an_update_keeps_what_people_wrote(tmp_path: Path) -> None:
    """Comments, hand-made values and removed keys stay; everything else follows the site."""
    path = tmp_path / "lab.yml"
    path.write_text(WRITTEN)
    nodes = {"pve1": {"address": "192.0.2.12", "ssh": {"host_key": "ssh-ed25519 BBBB"}}}
    probes = [{"icmp": {"host": "192.0.2.103"}}]
    found = now(
        nodes=nodes,
        guests={"vm:101": BEFORE["guests"]["vm:101"], "vm:103": {"name": "mail", "tier": "gold", "probes": probes}},
    )  # type: ignore[index]
    found.guesses["guests", "vm:103", "tier"] = "how much it matters"
    wanted, overruled = apply(changes(BEFORE, found), by_id(data_of(path)))
    assert [change.where for change in overruled] == [("nodes", "pve1", "address"), ("guests", "vm:102")]
    text = updated(path, wanted, found)
    assert "address: 192.0.2.99   # the other network" in text
    assert "BBBB" in text
    assert "AAAA" not in text
    assert "# the shop" in text
    assert "{gold: {rto: 4 min}}  # as promised" in text
    assert "tier: gold  # guess: how much it matters" in text
    assert path.read_text() == WRITTEN


def test_comments_below_a_removed_guest_stay(tmp_path: Path) -> None:
    """They are about what follows."""
    path = tmp_path / "lab.yml"
    guest = "  - id: vm:103\n    tier: gold\n    probes:\n      - {agent: true}\n"
    after = WRITTEN.replace("objectives:", "\n# agreed with the shop's team\nobjectives:")
    path.write_text(after.replace("\n# agreed", f"{guest}\n# agreed"))
    text = updated(path, [InventoryChange(("guests", "vm:103"), {"tier": "gold"}, None)], now())
    assert "vm:103" not in text
    assert "\n\n# agreed with the shop's team\nobjectives:" in text


def test_an_update_that_would_break_the_inventory_is_refused(tmp_path: Path) -> None:
    """The message names the line, and the file stays."""
    path = tmp_path / "lab.yml"
    path.write_text(WRITTEN)
    with pytest.raises(InventoryError, match=r"tier lead is not in objectives\.tiers"):
        updated(path, [InventoryChange(("guests", "vm:101", "tier"), "gold", "lead")], now())
    assert path.read_text() == WRITTEN


def test_no_file_is_overwritten(tmp_path: Path) -> None:
    """A new file is only written where none is; an update keeps the permissions."""
    path = tmp_path / "lab.yml"
    write_new(path, "a", 0o600)
    with pytest.raises(UsageError, match="exists already, and no file is overwritten"):
        write_new(path, "b")
    assert path.read_text() == "a"
    write_file(path, b"c")
    assert (path.read_text(), path.stat().st_mode & 0o777) == ("c", 0o600)
    assert [entry.name for entry in tmp_path.iterdir()] == ["lab.yml"]
    assert record_of(path).name == "lab.found.yml"


def test_a_record_that_is_none(tmp_path: Path) -> None:
    """Another file of that name is named, and not taken for a site without anything."""
    path = tmp_path / "lab.yml"
    assert recorded(path) is None
    record_of(path).write_text("inventory: {}\n")
    with pytest.raises(UsageError, match="wasn't written by `pveha init`"):
        recorded(path)


def test_forwards(tmp_path: Path) -> None:
    """With a list of forwards only listed addresses are reached; without one, all are."""
    path = tmp_path / "forwards"
    path.write_text("# the bastion's\n10.0.0.11:22 127.0.0.1:2211\n\n[fd00::1]:443 localhost:4431\n")
    forwards = Forwards.read(path)
    assert forwards.to("10.0.0.11", 22) == ("127.0.0.1", 2211)
    assert forwards.to("fd00::1", 443) == ("localhost", 4431)
    assert forwards.to("10.0.0.12", 22) is None
    assert Forwards().to("10.0.0.12", 22) == ("10.0.0.12", 22)
    for text in ("10.0.0.11:22\n", "10.0.0.11 x y\n", "nonsense:99999 a:1\n"):
        path.write_text(text)
        with pytest.raises(UsageError, match=r"forwards:1: isn't a port forward"):
            Forwards.read(path)
    path.write_text("")
    with pytest.raises(UsageError, match="has no forward"):
        Forwards.read(path)
    with pytest.raises(UsageError, match="cannot be read"):
        Forwards.read(tmp_path / "none")
