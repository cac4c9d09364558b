"""When the program in a closed network stops its copy. A folder stands for the node's files."""

import ast
from collections import Counter
from pathlib import Path

import pytest

from pytest_pveha.handles.backup import neighbour
from pytest_pveha.handles.programs import neighbour_room
from pytest_pveha.handles.programs.neighbour_room import Room

GIB = 1 << 30


class Node:
    """A node of 64 GiB, of which 8 are available."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder = folder
        self.commands: list[list[str]] = []
        for name in ("MEMORY", "ZFS_CACHE", "CONTROL_GROUPS"):
            monkeypatch.setattr(neighbour_room, name, str(folder / name))
        monkeypatch.setattr(neighbour_room, "CONFIGURATIONS", {"vm": folder})
        monkeypatch.setattr("subprocess.run", lambda words, **options: self.commands.append(words))
        self.set_available(8 * GIB)

    def set_available(self, size: int) -> None:
        (self.folder / "MEMORY").write_text(f"MemTotal:  {64 << 20} kB\nMemAvailable:  {size >> 10} kB\n")

    def gives_way(self, room: Room) -> bool:
        room.count_arrivals()
        room.give_way()
        return room.gave_way


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    return Node(tmp_path, monkeypatch)


def test_guests_that_arrive_count_together_and_before_they_start(node: Node) -> None:
    room = Room("ct:9000", lambda: True)
    for name in ("100.conf", "101.conf"):  # the first was there before us
        (node.folder / name).write_text("memory: 4096\n")
        assert not node.gives_way(room)
    (node.folder / "102.conf").write_text("memory: 4096\n")
    assert (node.gives_way(room), node.commands) == (True, [["pct", "stop", "9000"]])


def test_only_a_guest_on_our_bridges_is_stopped(node: Node) -> None:
    node.set_available(0)
    assert (node.gives_way(Room("vm:9000", lambda: False)), node.commands) == (False, [])


@pytest.mark.parametrize(("cache", "gives_way"), [(2 * GIB, True), (3 * GIB, False)])
def test_zfs_cache_counts_as_available_down_to_its_minimum(node: Node, cache: int, gives_way: bool) -> None:
    node.set_available(GIB // 2)
    rows = f"name    type data\nc_min    4    {2 * GIB}\nsize    4    {cache}\nl2_size    4    {99 * GIB}\n"
    (node.folder / "ZFS_CACHE").write_text(f"9 1 0x01 147 39984 3415917207 86400000000000\n{rows}")
    assert node.gives_way(Room("vm:9000", lambda: True)) is gives_way


def test_the_program_is_sent_whole_and_its_parts_share_no_name() -> None:
    names = Counter[str]()
    for statement in ast.parse(neighbour.PROGRAM.text).body:
        if isinstance(statement, ast.FunctionDef | ast.ClassDef):
            names[statement.name] += 1
        elif isinstance(statement, ast.Assign):
            names.update(name.id for name in ast.walk(statement.targets[0]) if isinstance(name, ast.Name))
    assert set(names.values()) == {1}
    assert {"Neighbour", "Nic", "Packet", "Peers", "Room"} <= names.keys()
    assert "pytest_pveha" not in neighbour.PROGRAM.text
