"""Runs one of our Python programs in the background on a node, and fetches its reports."""

import json
from dataclasses import dataclass

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.json_reply import JsonObject, an_object
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote


@dataclass(frozen=True, slots=True)
class WaitingProgram:
    """A program that takes a verb, such as ``start`` or ``report``, and a job in JSON. Its methods raise SiteError."""

    name: str
    text: str

    def start(self, node: Node, deadline: Deadline, **job: object) -> None:
        self._run(node, "start", deadline, job)

    def tell(self, node: Node, verb: str, deadline: Deadline, **job: object) -> None:
        """Give the running program an order that is safe to repeat."""
        self._run(node, verb, deadline, job)

    def report(self, node: Node, deadline: Deadline, **job: object) -> JsonObject:
        where = f"node {node.name}: {self.name}"
        try:
            return an_object(json.loads(self._run(node, "report", deadline, job)), where)
        except ValueError:
            raise ProtocolError(f"{where} printed no report") from None

    def _run(self, node: Node, verb: str, deadline: Deadline, job: object) -> str:
        line = quote("python3", "-I", "-", verb, json.dumps(job))
        result = node.ssh.run(line, deadline=deadline, acts=verb == "start", input=self.text.encode())
        if result.exit_status != 0:
            errors = " ".join(result.stderr.decode(errors="replace").split())[-200:]
            raise ProtocolError(f"node {node.name}: {self.name} doesn't run: {errors}")
        return result.stdout.decode(errors="replace")
