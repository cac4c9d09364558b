"""How much a node may lack after its boot."""

import pytest

from pytest_pveha.scenario.returned_nodes import MIB, NodeSize

GIB = 1024 * MIB


@pytest.mark.parametrize(
    ("before", "after", "lacks"),
    [
        (NodeSize(64 * GIB, 16), NodeSize(64 * GIB - 4096, 16), 0),
        (NodeSize(8 * GIB, 4), NodeSize(8 * GIB - 512 * MIB, 4), 0),
        (NodeSize(64 * GIB, 16), NodeSize(128 * GIB, 32), 0),
        (NodeSize(2 * GIB, 2), NodeSize(GIB, 2), 1),
        (NodeSize(1024 * GIB, 128), NodeSize(992 * GIB, 128), 1),
        (NodeSize(64 * GIB, 16), NodeSize(32 * GIB, 15), 2),
    ],
    ids=["a page", "a crash kernel", "more", "half of a small node", "one module of 32", "both"],
)
def test_only_lost_hardware_is_missed(before: NodeSize, after: NodeSize, lacks: int) -> None:
    """What the kernel reserves differs between boots."""
    assert len(after.lacks(before)) == lacks
