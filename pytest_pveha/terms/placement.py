"""The stored texts that name a node after ``@``: a guest's state there, and the names of what was seen there."""

from typing import NamedTuple


class Placement(NamedTuple):
    """A guest's or HA service's state, and its node. ``str`` gives the stored form, such as ``started@pve1``."""

    state: str
    node: str

    @classmethod
    def of(cls, stored: str | None) -> Placement:
        """Split the stored form. Never raises: a part that it lacks is empty."""
        state, _, node = (stored or "").partition("@")
        return cls(state, node)

    def __str__(self) -> str:
        return f"{self.state}@{self.node}"


def seen_name(what: str, sid: str = "", node: str = "") -> str:
    """Return the name of something that is seen on a node: ``runs/vm:101@pve1``, or ``quorate@pve1`` without a guest.

    Without a node, it is the beginning that the names of all nodes share.
    """
    return f"{what}/{sid}@{node}" if sid else f"{what}@{node}"


def node_in(name: str) -> str:
    """Return the node in such a name; empty if it has none."""
    return name.partition("@")[2]


def on_any_node(name: str) -> str:
    """Return such a name without its node; empty if it is about no node."""
    what, at, _ = name.partition("@")
    return what + at if at else ""
