"""Whose BMC is this: matches, contradictions, and what cannot be told."""

from pathlib import Path
from typing import Any
from uuid import UUID

import pytest

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import BmcIdentity, Node
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.observe.answer import Answer
from pytest_pveha.observe.site_facts import bmc_identity
from pytest_pveha.observe.site_facts.bmc_identity import own_bmc, own_marks
from tests.support.fake_site import fake_node, fake_observer, printed

GUID = "00112233-4455-6677-8899-aabbccddeeff"
MIXED = "33221100-5544-7766-8899-aabbccddeeff"
"""The same board, told with its first three fields little-endian, as SMBIOS does."""
REVERSED = "ffeeddcc-bbaa-9988-7766-554433221100"
SENT = bytes(range(0x10, 0x20))
"""A GUID as it comes over the wire."""
BLANK = "00000000-0000-0000-0000-000000000000"


def board(bmc: dict[str, str], declared: BmcIdentity, name: str = "pve1", **read: str) -> Node:
    """Return a node whose BMC has that identity, and whose own system reads these values."""

    def command(*words: str) -> str:
        if words[1] == "lan" and len(words) > 3 and words[3] != "1":
            if f"lan{words[3]}" not in read:
                raise ProtocolError(f"Channel {words[3]} is not a LAN channel!")
            return f"MAC Address             : {read[f'lan{words[3]}']}\n"
        key = {"lan": "mac", "mc": "guid"}.get(words[1], words[1].rpartition("_")[2])
        if key not in read:
            raise ProtocolError(f"{words[0]}: command not found")
        return {"mac": "MAC Address             : ", "guid": "System GUID  : "}.get(key, "") + f"{read[key]}\n"

    def run(line: str) -> CommandResult:
        try:
            return printed(command(*line.split()[2:]))
        except ProtocolError:
            return printed(status=127)

    answers = dict(command=command, run_each=lambda lines: list(map(run, lines)))
    return fake_node(name, bmc=dict(identity=bmc), bmc_identity=declared, **answers)


def of_first(*nodes: Node) -> Answer:
    """Ask whether the first node has its own BMC. Nodes with addresses have left the cluster."""
    seen = {f"membership/{node.name}": "offline" for node in nodes if node.addresses}
    return own_bmc(fake_observer(nodes=nodes, seen=seen), nodes[0])


def asked(bmc: dict[str, str], declared: BmcIdentity | None = None, *others: Node, **read: str) -> Any:
    return of_first(board(bmc, declared or BmcIdentity(), **read), *others)


@pytest.mark.parametrize(
    ("bmc", "read"),
    [
        ({"mac": "02:00:00:00:00:01"}, {"mac": "02:00:00:00:00:01"}),
        ({"guid": GUID}, {"guid": GUID}),
        ({"guid": GUID}, {"uuid": GUID}),
        ({"guid": GUID}, {"uuid": MIXED}),
        ({"guid": GUID}, {"guid": REVERSED}),
        ({"guid": GUID, "mac": "02:00:00:00:00:01"}, {"mac": "02:00:00:00:00:01", "uuid": BLANK}),
        # ipmitool takes most BMCs' bytes for SMBIOS's order, and IPMI has another
        ({"guid": str(UUID(bytes=SENT[::-1]))}, {"guid": str(UUID(bytes_le=SENT))}),
        ({"guid": str(UUID(bytes=SENT[::-1]))}, {"guid": SENT.hex()}),
        # a controller's own GUID need not be its system's
        ({"device_guid": GUID, "guid": MIXED}, {"guid": GUID}),
        # a system UUID may be another number altogether; the MAC decides
        ({"guid": GUID, "mac": "02:00:00:00:00:01"}, {"mac": "02:00:00:00:00:01", "uuid": GUID.replace("0", "9")}),
    ],
)
def test_a_match_from_both_sides_is_the_own_bmc(bmc: dict[str, str], read: dict[str, str]) -> None:
    """One identity that agrees, in either byte order, suffices."""
    assert asked(bmc, **read).verdict == "yes"


@pytest.mark.parametrize(
    ("bmc", "read"),
    [
        ({"mac": "02:00:00:00:00:02"}, {"mac": "02:00:00:00:00:01"}),
        ({"guid": GUID.replace("0", "9")}, {"guid": GUID}),
        ({"uuid": GUID.replace("0", "9")}, {"uuid": GUID}),
        ({"mac": "02:00:00:00:00:02", "guid": GUID}, {"mac": "02:00:00:00:00:01", "uuid": GUID}),
    ],
)
def test_a_contradiction_is_another_machine(bmc: dict[str, str], read: dict[str, str]) -> None:
    """An identity that disagrees refuses, whatever else agrees, and both sides are named."""
    answer = asked(bmc, **read)
    assert answer.verdict == "no"
    assert "is not pve1's own" in answer.saw


def test_a_board_may_have_several_ports() -> None:
    """The one by which it was reached need not be the first, of which alone ipmitool tells unless it is asked."""
    reached = {"mac": "02:00:00:00:00:03"}
    assert asked(reached, mac="02:00:00:00:00:01", lan3="02:00:00:00:00:03").verdict == "yes"
    assert asked(reached, mac="02:00:00:00:00:01", lan3="02:00:00:00:00:04").verdict == "no"
    # what the inventory declares is what is meant
    declared = BmcIdentity(mac="02:00:00:00:00:01")
    assert asked(reached, declared, mac="02:00:00:00:00:01", lan3="02:00:00:00:00:03").verdict == "no"


def test_only_like_is_contradicted_by_like() -> None:
    """By IPMI the system's GUID need not be the board's UUID, nor the controller's own: a difference says nothing."""
    other = GUID.replace("0", "9")
    assert asked({"guid": other}, uuid=GUID).verdict == "cant_tell"
    assert asked({"device_guid": other}, guid=GUID).verdict == "cant_tell"
    assert asked({"device_guid": other, "guid": GUID}, uuid=other, guid=GUID).verdict == "yes"


def test_a_declared_guid_is_the_systems_or_the_controllers() -> None:
    """The inventory may have either; neither of them is another machine."""
    told = {"device_guid": GUID.replace("0", "9"), "guid": GUID}
    for guid in told.values():
        assert asked(told, BmcIdentity(guid=guid)).verdict == "yes"
    assert asked(told, BmcIdentity(guid=GUID.replace("0", "8"))).verdict == "no"


@pytest.mark.parametrize("read", [{}, {"uuid": BLANK}, {"guid": BLANK}])
def test_blank_and_missing_identities_tell_nothing(read: dict[str, str]) -> None:
    """Two boards that both say nothing are not the same board; the message says what to write."""
    answer = asked({"guid": BLANK}, **read)
    assert answer.verdict == "cant_tell"
    assert "nodes.pve1.bmc.identity" in answer.saw


def test_the_operator_may_confirm_what_cannot_be_compared() -> None:
    """A hand-made confirmation counts only where nothing can be compared, never against a contradiction."""
    sworn = BmcIdentity(confirmed_by="J. Doe, 2026-11-01")
    assert asked({"guid": BLANK}, sworn).verdict == "yes"
    assert asked({"mac": "02:00:00:00:00:02"}, sworn, mac="02:00:00:00:00:01").verdict == "no"


def test_a_declared_identity_is_compared_without_the_node() -> None:
    """What the inventory declares stands in for what the node cannot read."""
    assert asked({"mac": "02-00-00-00-00-01"}, BmcIdentity(mac="02:00:00:00:00:01")).verdict == "yes"
    assert asked({"mac": "02:00:00:00:00:02"}, BmcIdentity(mac="02:00:00:00:00:01")).verdict == "no"


def test_by_redfish_the_system_is_told() -> None:
    """The system's UUID is compared with the board's and with what is declared, never with the BMC's own GUID."""
    assert asked({"uuid": GUID}, uuid=MIXED, guid="99999999-4455-6677-8899-aabbccddeeff").verdict == "yes"
    assert asked({"uuid": GUID}, BmcIdentity(guid=GUID)).verdict == "yes"
    assert asked({"uuid": GUID}, BmcIdentity(guid="99999999-4455-6677-8899-aabbccddeeff"), uuid=GUID).verdict == "no"
    assert asked({"uuid": GUID}, uuid="99999999-4455-6677-8899-aabbccddeeff").verdict == "no"
    assert asked({"uuid": BLANK}, uuid=GUID).verdict == "cant_tell"


def test_a_serial_number_supports_what_else_is_told() -> None:
    """It is enough where nothing else can be compared, says no where it alone can be and differs, and never outweighs
    a MAC; what makers leave in place of one is none."""
    own = {"serial": "CZ3 1234-x"}
    other = {"serial": "CZ3 9999-X"}
    mac = {"mac": "02:00:00:00:00:01"}
    assert asked({"uuid": BLANK, **own}, uuid=GUID, serial="cz3 1234-X").verdict == "yes"
    assert asked(other, **own).verdict == "no"
    assert asked({**mac, **other}, **mac, **own).verdict == "yes"
    assert asked({"mac": "02:00:00:00:00:02", **own}, **mac, **own).verdict == "no"
    for blank in ("To Be Filled By O.E.M.", "Default string", "0123456789", "0000000", "None", "Not Specified", "N/A"):
        assert asked({"serial": blank}, serial=blank).verdict == "cant_tell", blank


def test_we_know_ourselves_by_cards_and_board(tmp_path: Path) -> None:
    """Every card's address and the board's UUID, in lower case; blank ones, such as the loopback's, are nobody's."""
    for name, text in (
        ("net/eth0/address", "02:FC:00:00:00:01\n"),
        ("net/lo/address", "00:00:00:00:00:00\n"),
        ("dmi/id/product_uuid", f"{GUID.upper()}\n"),
    ):
        path = tmp_path / name
        path.parent.mkdir(parents=True)
        path.write_text(text)
    assert own_marks(tmp_path) == {"02:fc:00:00:00:01", GUID}
    assert own_marks(tmp_path / "nothing") == frozenset()


def test_an_identity_that_two_nodes_have_is_neithers() -> None:
    """Boards with one GUID cannot be told apart by it, whether their systems read it or the inventory declares it."""
    for twin in (
        board({}, BmcIdentity(), "pve2", guid=GUID),
        board({}, BmcIdentity(), "pve2", uuid=MIXED, guid=REVERSED),
        board({}, BmcIdentity(guid=GUID), "pve2"),
    ):
        answer = asked({"guid": GUID}, BmcIdentity(), twin, guid=GUID)
        assert answer.verdict == "cant_tell"
        assert "GUID: pve2 has the same" in answer.saw
        assert asked({"guid": GUID}, BmcIdentity(confirmed_by="J. Doe"), twin, guid=GUID).verdict == "yes"


def test_a_mac_of_its_own_outweighs_a_shared_guid() -> None:
    """Vendors ship boards with one GUID; a MAC address is one board's."""
    twin = board({}, BmcIdentity(), "pve2", guid=GUID, mac="02:00:00:00:00:02")
    told = {"guid": GUID, "mac": "02:00:00:00:00:01"}
    assert asked(told, BmcIdentity(), twin, guid=GUID, mac="02:00:00:00:00:01").verdict == "yes"


def test_one_bmc_by_two_names_is_refused() -> None:
    """Two names that lead to one address are one BMC, even where somebody confirmed both by hand."""
    one, other = (board({}, BmcIdentity(confirmed_by="J. Doe"), name) for name in ("pve1", "pve2"))
    one.bmc_address = ("127.0.0.1", 6230)
    other.bmc_address = ("localhost", 6230)
    answer = of_first(one, other)
    assert answer.verdict == "no"
    assert "one and the same BMC" in answer.saw
    other.bmc_address = ("localhost", 6231)
    assert of_first(one, other).verdict == "yes"


def test_one_bmc_may_have_several_machines() -> None:
    """A chassis controller serves several systems, told apart by their ids; the same id twice is one machine."""
    one, other = (board({}, BmcIdentity(confirmed_by="J. Doe"), name) for name in ("pve1", "pve2"))
    one.bmc_address = other.bmc_address = ("127.0.0.1", 443)
    one.bmc_system = "1"
    other.bmc_system = "2"
    assert of_first(one, other).verdict == "yes"
    other.bmc_system = "1"
    assert of_first(one, other).verdict == "no"


@pytest.mark.parametrize(("answers", "verdict"), [(True, "cant_tell"), (False, "yes")])
def test_a_dead_node_is_not_asked_for_its_board(answers: bool, verdict: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nobody watches the site during that wait. A node that is only cut off from corosync is still asked."""
    monkeypatch.setattr(bmc_identity, "responding", lambda clock, node: list(node.addresses) if answers else [])
    twin = board({}, BmcIdentity(), "pve2", guid=GUID)
    twin.addresses = (("192.0.2.2", 22),)
    assert asked({"guid": GUID}, BmcIdentity(), twin, guid=GUID).verdict == verdict
