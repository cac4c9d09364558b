"""Ask silent nodes only once: if every check waited for them, the gate would take minutes."""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager

from pytest_pveha.base.errors import AuthRefused, SiteError, Unreachable
from pytest_pveha.base.passes import Pass
from pytest_pveha.observe.observer import Observer


@contextmanager
def each_node_asked(observer: Observer, looking: Pass | None = None) -> Iterator[Mapping[str, str | SiteError]]:
    """Open that pass or a new one, and ask all nodes for their boot id at once; yield each answer, or the error.

    While open, questions over SSH to nodes that didn't answer, or refused us, fail at once with the same error. An sshd
    that sees repeated logins with a wrong key blocks us for minutes (PerSourcePenalties).
    """
    looking = looking or Pass(observer.site.clock)
    with looking.open(), ExitStack() as stack:
        answers = observer.site.nodes.tried(lambda node: node.boot_id())
        for node in observer.site.nodes:
            answer = answers[node.name]
            if isinstance(answer, Unreachable | AuthRefused):
                stack.enter_context(node.given_up(answer))
        yield answers
