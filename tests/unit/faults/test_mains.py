"""What nodes do by themselves after a mains cut: as the inventory says, or nothing."""

from pytest_pveha.faults.fault import DeadMan
from pytest_pveha.faults.mains import MainsCut
from pytest_pveha.handles.drivers.command import CommandPdu
from pytest_pveha.handles.pdu import FromNodes
from pytest_pveha.handles.wire.bmc import NodeCommands
from tests.support.fake_site import ManualClock, fake_node, fake_observer

WAY = FromNodes(("curl", "--config", "{secret}", "on"), ("curl", "--config", "{secret}"), lambda: "pdu-word")
BMC = dict(
    from_a_node=lambda secret: NodeCommands(
        (("ipmitool", "-f", secret, "chassis", "power", "on"),), (), (), (), (), "bmc-word"
    )
)


def dead_man(way: FromNodes | None, *, bmc: bool = True) -> DeadMan:
    """Return the dead-man for a mains cut of n1, which shares a room with n2."""
    victim = fake_node("n1", room="a", bmc=BMC if bmc else None, pdu=CommandPdu("n1", {}, 1.0, ManualClock(), way))
    nodes = [victim, fake_node("n2", room="a"), fake_node("n3", room="b")]
    return MainsCut("n1").dead_man(fake_observer(nodes=nodes), "/kept/mains-cut-1")


def test_without_a_way_there_is_none() -> None:
    """No node is asked for what the inventory does not say."""
    assert dead_man(None) == DeadMan.on_every()


def test_two_nodes_switch_the_outlets_and_then_the_node() -> None:
    """The other room first; the outlets thrice, a pause for the BMC, then that; each secret in a file of its own."""
    found = dead_man(WAY)
    assert ([undo.node for undo in found.undos], found.needed) == (["n3", "n2"], 2)
    outlets, pause, on, *repeats = found.undos[0].script
    assert outlets == " || sh -c 'sleep 10; false' || ".join(["curl --config /kept/mains-cut-1.outlets on"] * 3)
    assert pause == "sleep 180"
    assert on == "ipmitool -f /kept/mains-cut-1.secret chassis power on"
    assert sum(line.endswith(on) for line in repeats) == 20
    assert found.undos[0].checks == ((("curl", "--config", "/kept/mains-cut-1.outlets"),),)
    assert (found.undos[0].secret, found.undos[0].more) == ("bmc-word", (("outlets", "pdu-word"),))
    assert found.undos[0].outlives_reboot
    assert "word" not in repr(found)
    assert len(dead_man(WAY, bmc=False).undos[0].script) == 1
