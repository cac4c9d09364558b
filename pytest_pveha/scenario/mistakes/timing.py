"""Find the checks that come too early or too late for their fault, and so would blame a healthy cluster."""

import ast
import re
from collections.abc import Iterator, Sequence
from itertools import chain, takewhile
from typing import Final, NamedTuple

from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.scenario.mistakes.certain_code import CertainCode, Instance

_POWERED_OFF: Final = ("power_cut", "power_cut_by_peer", "mains_cut", "cord_pulled", "clean_power_off")
_RUNNING_ON: Final = ("isolation", "partition", "hang")
"""After these, the victim's guests respond until its watchdog resets it."""
_PLANNED: Final = ("clean_reboot", "maintenance")
_NODE_LOST: Final = (*_POWERED_OFF, *_RUNNING_ON, "kernel_crash", "clean_reboot")
_OSD_LOST: Final = ("osd_killed", "osd_lost")

_OSD_BY_NUMBER: Final = re.compile(r"ceph_state\.(back|all_down|all_up|marked_out)\(\[?('osd\.)?\d")
_ON_THE_NODE: Final = ("run", "service", "file", "package", "host", "boot_id")
_CLAIMS: Final = ("run.claim", "run.check", "run.check_each", "run.confirm", "run.in_turn", "run.one_by_one")
"""The latter two call steps, which may claim."""


class Remark(NamedTuple):
    node: ast.expr | ast.stmt
    text: str
    is_certain: bool = False
    """Whether the code is wrong whenever it runs."""


class _Wait(NamedTuple):
    """The condition that must be awaited before an assert reads one of these attributes."""

    verbs: Sequence[str]
    attributes: Sequence[str]
    condition: str


_AT_THE_START: Final = (
    _Wait(_NODE_LOST, ("online_nodes",), "ha.membership_lost({target})"),
    _Wait((*_NODE_LOST, "maintenance", "guest_moved"), ("node",), "guest_state.runs_on(guest, node)"),
    _Wait((*_POWERED_OFF, "kernel_crash", "guest_killed"), ("is_running",), "ha.answering(guest)"),
    _Wait((*_NODE_LOST, *_OSD_LOST), ("health", "is_clean"), "ceph_state.degraded()"),
)
_AFTER_THE_END: Final = (
    _Wait(_NODE_LOST, ("is_running",), "ha.answering(guest)"),
    _Wait((*_NODE_LOST, *_OSD_LOST), ("health", "is_clean"), "ceph_state.clean()"),
)


def mistimed(definition: ast.FunctionDef, code: CertainCode) -> Iterator[Remark]:
    """Yield what the test checks at the wrong moment, or doesn't check at all.

    These remarks only warn, because the test may itself have changed what the fault did.
    """
    blocks: list[_FaultBlock] = []
    for node in ast.walk(definition):
        blocks += _blocks_in(node, code)
    for block in blocks:
        yield from block.remarks()
    if blocks and not _may_claim(definition, code):
        example = "`run.claim(recovery_time(guests), at_most=objectives.rto)`"
        yield Remark(definition, f"the test claims nothing, so it proves nothing. Add an `assert`, or {example}")
    for node in ast.walk(definition):
        if isinstance(node, ast.Call) and code.method(node) in ("cluster.migrate", "cluster.relocate"):
            yield Remark(node, "this only asks HA for a move. Write `with faults.guest_moved(guest, node):`")


def _blocks_in(node: ast.AST, code: CertainCode) -> Iterator[_FaultBlock]:
    """Yield each fault of the ``with`` statements in the node's own body."""
    body = getattr(node, "body", None)
    if not isinstance(body, list):
        return
    for position, statement in enumerate(body):
        for item in statement.items if isinstance(statement, ast.With) else []:
            call = item.context_expr
            if isinstance(call, ast.Call) and code.method(call).startswith("faults."):
                yield _FaultBlock(code, call, statement.body, body[position + 1 :])


def _may_claim(definition: ast.FunctionDef, code: CertainCode) -> bool:
    """Return whether the test has an assert or a claim, or calls code that we don't know."""
    for node in chain.from_iterable(map(ast.walk, definition.body)):
        if isinstance(node, ast.Assert):
            return True
        if isinstance(node, ast.Call) and (code.meaning(node.func) is None or code.method(node) in _CLAIMS):
            return True
    return False


class _FaultBlock:
    """One fault, the statements of its ``with`` block, and those that follow the block."""

    def __init__(self, code: CertainCode, call: ast.Call, inside: list[ast.stmt], after: list[ast.stmt]) -> None:
        self._code = code
        self._verb = code.method(call).removeprefix("faults.")
        self._arguments = [ast.unparse(value) for value in (*call.args, *(named.value for named in call.keywords))]
        self._target = self._arguments[0] if self._arguments else ""
        self._inside = inside
        self._after = after

    def remarks(self) -> Iterator[Remark]:
        """Yield what the test awaits or asserts at the wrong moment, in the fault's ``with`` block or after it.

        ``_verb`` is the method of ``faults``, such as ``power_cut``, and ``_target`` the source of its first argument.
        """
        for statement in self._inside:
            yield from self._of_expectation(statement)
            yield from self._of_calls(statement)
        for statement in (*self._inside, *self._after):
            if self._verb not in _OSD_LOST and _OSD_BY_NUMBER.match(self._awaited(statement)):
                yield Remark(
                    statement, "a fault may hide OSDs. Write `osds = ceph.osds_of(victim)` before it, and use these"
                )
        if self._verb in _RUNNING_ON and self._awaited(self._inside[0]).startswith("ha.answering("):
            advice = "Unless you mean other guests, write `run.expect(ha.fenced(victim))` first"
            yield Remark(self._inside[0], f"the victim's guests respond until it is reset. {advice}")
        for check in _first_asserts(self._inside):
            if self._asserts_arrival(check):
                wait = f"run.expect(guest_state.runs_on({', '.join(self._arguments[:2])}))"
                yield Remark(check, f"the move has only begun here. Write `{wait}` first")
            else:
                yield from self._too_early(check, _AT_THE_START)
        for check in _first_asserts(self._after):
            if self._asserts_arrival(check):
                yield Remark(check, "the guest is back home here. Move this into the `with` block")
            yield from self._too_early(check, _AFTER_THE_END)
        if self._after and self._awaited(self._after[0]) == f"ha.fenced({self._target})":
            yield Remark(self._after[0], "the fault is over here, perhaps before the fence. Move this into its block")

    def _of_expectation(self, statement: ast.stmt) -> Iterator[Remark]:
        awaited = self._awaited(statement)
        node = self._target
        if awaited == f"ha.online({node})" and self._verb in (*_POWERED_OFF, "isolation", "maintenance"):
            text = f"{node} returns only at the end of the `with` block. Expect `{awaited}` after that"
            yield Remark(statement, text)
        if awaited == f"ha.fenced({node})" and self._verb in _PLANNED:
            condition = "upkeep.emptied" if self._verb == "maintenance" else "ha.shut_down"
            yield Remark(statement, f"HA usually fences no node for planned work. Expect `{condition}({node})`")
        if awaited == f"ha.fenced({node})" and self._verb in ("kernel_crash", "daemon_killed"):
            text = f"HA doesn't fence a node that restarts quickly. Expect `life.recovered(residents, {node})`"
            yield Remark(statement, text)

    def _of_calls(self, statement: ast.stmt) -> Iterator[Remark]:
        """Yield a remark for each call in the fault's block that sleeps, or asks about the node that the fault took."""
        for call in ast.walk(statement):
            if not isinstance(call, ast.Call):
                continue
            name = ast.unparse(call.func)
            text = ast.unparse(call)
            owner, _, method = name.rpartition(".")
            if name in ("time.sleep", "sleep"):
                yield Remark(
                    call, f'nothing guards the cluster during `{text}`. Write, for example, `run.hold("90 s")`'
                )
            elif self._verb in _POWERED_OFF and owner == self._target and method in _ON_THE_NODE:
                yield Remark(call, f"{owner} is off here, and can't answer `{text}`. Ask another node, or `cluster`")
            elif self._verb in _NODE_LOST and text == f"guests.on({self._target})":
                yield Remark(call, f"`{text}` finds none once they have left. Use the fixture `residents`")

    def _too_early(self, check: ast.Assert, waits: Sequence[_Wait]) -> Iterator[Remark]:
        """Yield a remark if the assert reads an attribute that changes only some time after the fault begins or ends.

        Each of ``waits`` names faults (``verbs``), such attributes, and the condition to await first.
        """
        attributes_read = set()
        for part in ast.walk(check.test):
            if not isinstance(part, ast.Attribute) or not isinstance(owner := self._code.meaning(part.value), Instance):
                continue
            if part.attr not in ("node", "is_running") or owner.cls is Guest:  # these two count only on a guest
                attributes_read.add(part.attr)
        for wait in waits:
            if self._verb in wait.verbs and not attributes_read.isdisjoint(wait.attributes):
                expectation = f"run.expect({wait.condition.format(target=self._target)})"
                yield Remark(
                    check, f"an assert doesn't wait for the cluster. Write, for example, `{expectation}` first"
                )

    def _asserts_arrival(self, check: ast.Assert) -> bool:
        if self._verb != "guest_moved" or len(self._arguments) < 2:
            return False
        guest, node = self._arguments[:2]
        return ast.unparse(check.test).replace(".name", "") in (f"{guest}.node == {node}", f"{node} == {guest}.node")

    def _awaited(self, statement: ast.stmt) -> str:
        """Return the source of the condition if the statement is a ``run.expect``; else nothing."""
        match statement:
            case ast.Expr(value=ast.Call(args=[condition, *_]) as call) if self._code.method(call) == "run.expect":
                return ast.unparse(condition)
        return ""


def _first_asserts(statements: list[ast.stmt]) -> list[ast.Assert]:
    """Return the asserts before the first other statement, which may wait."""
    first = takewhile(lambda statement: isinstance(statement, ast.Assert), statements)
    return [statement for statement in first if isinstance(statement, ast.Assert)]
