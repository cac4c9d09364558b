"""Several nodes, which can be asked at the same time."""

from collections.abc import Callable, Iterable, Iterator

from pytest_pveha.base.errors import SiteError, Unnamed
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.handles.node import Node


class Nodes:
    """Nodes in the order of the inventory; ``nodes - {victim}`` are the others."""

    def __init__(self, members: Iterable[Node]) -> None:
        self._members = {node.name: node for node in members}

    def __iter__(self) -> Iterator[Node]:
        return iter(self._members.values())

    def __len__(self) -> int:
        return len(self._members)

    def __getitem__(self, name: str) -> Node:
        """Return that node. Raises Unnamed if it isn't one of these: the inventory may not name all nodes."""
        if name not in self._members:
            raise Unnamed(name)
        return self._members[name]

    def __contains__(self, node: object) -> bool:
        return (node.name if isinstance(node, Node) else node) in self._members

    def __sub__(self, others: Iterable[Node]) -> Nodes:
        gone = {node.name for node in others}
        return Nodes(node for node in self if node.name not in gone)

    def each[T](self, ask: Callable[[Node], T]) -> dict[str, T]:
        """Return each node's answer by its name. In a pass all are asked at the same time; see ``in_parallel``."""
        return in_parallel(self._members, lambda name: ask(self._members[name]), at_once=len(self))

    def tried[T](self, ask: Callable[[Node], T]) -> dict[str, T | SiteError]:
        """Return what ``each`` does, with the error in place of an answer that a node didn't give."""

        def attempt(node: Node) -> T | SiteError:
            try:
                return ask(node)
            except SiteError as error:
                return error

        return self.each(attempt)

    def answering[T](self, ask: Callable[[Node], T]) -> dict[str, T]:
        """Return what ``each`` does, without the nodes that gave no answer."""
        return {name: answer for name, answer in self.tried(ask).items() if not isinstance(answer, SiteError)}

    def named(self, names: Iterable[str]) -> Nodes:
        """Return only the nodes with these names."""
        wanted = frozenset(names)
        return Nodes(node for node in self if node.name in wanted)

    def only(self, *members: Node) -> Nodes:
        """Return only those of these nodes."""
        return Nodes(node for node in self if node in members)

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(self._members)
