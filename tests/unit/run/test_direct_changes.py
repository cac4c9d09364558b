"""Each method of a handle that changes the site is under the rule for direct changes."""

import ast
from collections.abc import Iterable
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pytest_pveha.base.errors import UnsafeTarget
from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.pdu import Pdu
from pytest_pveha.run.direct_changes import CHANGING, DirectChanges
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.staging.healing.direct_undos import DirectUndo
from tests.support.fake_site import fake_observer

PACKAGE = Path(__file__).parents[3] / "pytest_pveha"
NO_HANDLES = {"wire", "drivers", "sim_client", "programs"}
SOURCES = [
    *(path for path in PACKAGE.glob("handles/**/*.py") if path.parent.name not in NO_HANDLES),
    *PACKAGE.glob("scenario/site_*.py"),
]

ACTS = {"post", "put", "delete", "act", "_act", "_ask", "set_power", "switch"}
"""Calls by which a handle changes something."""
PARTS = {"disk", "units", "cluster", "copies"}
"""Attributes that hold a handle with methods in ``CHANGING``."""

READS = {"Disk.read", "Units.main_pid", "Units.listed", "Container.read"}
"""They only read, by a command that must succeed."""
SHELLS = {"Agent.start", "Agent.run", "Container.run"}
"""They run the user's own command."""
NO_FIXTURE = {"ClusterLease", "FencePath", "ScratchImage", "WaitingProgram"}
"""No fixture returns these."""

GUARDED = {f"{kind.__name__}.{name}" for kind, methods in CHANGING.items() for name in methods}


def changing(sources: Iterable[str]) -> set[str]:
    """Return the public methods that act: by themselves, by another method of their class, or by a function."""
    bodies: dict[tuple[str, str], ast.FunctionDef] = {}
    for source in sources:
        for top in ast.parse(source).body:
            owner, members = (top.name, top.body) if isinstance(top, ast.ClassDef) else ("", [top])
            bodies |= {(owner, one.name): one for one in members if isinstance(one, ast.FunctionDef)}
    found: set[tuple[str, str]] = set()
    while more := {key for key, body in bodies.items() if key not in found and acts(key[0], body, found)}:
        found |= more
    return {f"{owner}.{name}" for owner, name in found if owner and not name.startswith("_")}


def acts(owner: str, body: ast.FunctionDef, found: set[tuple[str, str]]) -> bool:
    for node in ast.walk(body):
        if isinstance(node, ast.keyword) and node.arg == "acts":
            return True
        # such a method may be passed on, and called later
        own = isinstance(node, ast.Attribute) and ast.unparse(node.value) in ("self", "self._api")
        if not (own or isinstance(node, ast.Call)):
            continue
        on, _, name = ast.unparse(node.func if isinstance(node, ast.Call) else node).rpartition(".")
        of_a_part = on.rpartition(".")[2].lstrip("_") in PARTS and any(one.endswith(f".{name}") for one in GUARDED)
        callee = (owner if on == "self" else "", name)
        if name in ACTS or of_a_part:
            return True
        if callee in found and ".".join(callee) not in READS:
            return True
    return False


def test_no_changing_method_is_unguarded() -> None:
    """Add a new one to ``CHANGING``, with its undo."""
    found = changing(path.read_text() for path in SOURCES)
    assert {name for name in found - GUARDED if name.partition(".")[0] not in NO_FIXTURE} == READS | SHELLS


@pytest.mark.parametrize(
    "line", ["self._api.put('/x')", "node.disk.remove('/x')", "self._send()", "wipe()", "ssh.run('x', acts=True)"]
)
def test_a_planted_method_is_found(line: str) -> None:
    source = f"def wipe(): node.act()\nclass New:\n def _send(self): api.post()\n def change(self): {line}"
    assert changing([source]) == {"New.change"}


def test_drivers_have_no_other_methods_than_those_known_to_read() -> None:
    methods = {name for kind in (Bmc, Pdu) for name in vars(kind) if not name.startswith("_")}
    assert methods - {*CHANGING[Bmc], *CHANGING[Pdu]} == {
        *("power_state", "fresh_power_state", "identity", "sel", "access", "boot_override", "after_outage"),
        *("from_a_node", "close", "from_nodes", "state"),
    }


def test_a_node_without_a_bmc_is_not_shut_down() -> None:
    """Nothing could switch it on again. A reboot needs no undo."""
    undo = CHANGING[Cluster]["go_down"].undo
    observer = fake_observer(nodes=["n1"])
    assert undo(observer, "n1", {"command": "reboot"}) is None
    with pytest.raises(UnsafeTarget):
        undo(observer, "n1", {"command": "shutdown"})


def test_a_change_needs_the_mark_and_consent_and_its_undo_is_written_first() -> None:
    calls = Mock()

    class Driver:
        def set_power(self, command: str) -> None:
            calls.set_power(command)

    node: Any = SimpleNamespace(name="n1", bmc=Driver(), pdu=None, units=None, disk=None)
    observer: Any = SimpleNamespace(site=SimpleNamespace(nodes=Nodes([node])), requested=set(), write=calls.write)
    permission = Mock(**{"allow_change.side_effect": [UnsafeTarget("not granted"), None]})
    changes = DirectChanges(observer, permission, calls.register)
    with changes.guarded():
        with pytest.raises(UnsafeTarget, match="isn't marked destructive"):
            node.bmc.set_power("off")
        changes.declared = Declared(breaks=("power-cut",))
        with pytest.raises(UnsafeTarget, match="not granted"):
            node.bmc.set_power("off")
        assert calls.mock_calls == []
        node.bmc.set_power("off")
    permission.allow_change.assert_called_with(changes.declared, "power", "n1")
    assert [name for name, _, _ in calls.mock_calls] == ["register.opened", "write", "set_power"]
    assert calls.write.call_args.args[1]["undo"] == DirectUndo("power", "n1").to_json()
