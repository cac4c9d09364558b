"""Ask silent nodes only once: if every check waited for them, the gate would take minutes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial

from pytest_pveha.errors import AuthRefused, SiteError, Unreachable
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.observer import Observer


@contextmanager
def each_node_asked(observer: Observer) -> Iterator[Mapping[str, str | SiteError]]:
    """Ask all nodes for their boot id at once; yield each answer, or the error.

    While open, questions over SSH to nodes that didn't answer, or refused us, fail at once with the same error. An sshd
    that sees repeated logins with a wrong key blocks us for minutes (PerSourcePenalties).
    """
    answers: dict[str, str | SiteError] = {}

    def ask(node: Node) -> None:
        try:
            answers[node.name] = node.boot_id()
        except SiteError as error:
            answers[node.name] = error

    tasks = [observer.site.clock.spawn(f"ask-{node.name}", partial(ask, node)) for node in observer.site.nodes]
    for task in tasks:
        task.join()
    with ExitStack() as stack:
        for node in observer.site.nodes:
            answer = answers[node.name]
            if isinstance(answer, Unreachable | AuthRefused):
                stack.enter_context(node.given_up(answer))
        yield answers
