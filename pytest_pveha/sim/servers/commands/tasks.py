"""pvenode's task commands, which use the API's own list (pve-manager 9.2.11, PVE/CLI/pvenode.pm)."""

import json
from typing import Any

from pytest_pveha.sim.servers.api_tasks import listed
from pytest_pveha.sim.servers.commands.registry import command, option, unknown_command
from pytest_pveha.sim.servers.facts import NodeFacts, clock_text
from pytest_pveha.sim.servers.shell import Invocation, Result

_FILTERS = ("source", "vmid", "typefilter", "userfilter", "since", "until", "start", "limit")


@command("pvenode")
def _pvenode(call: Invocation) -> Result:
    if call.args[:2] != ["task", "list"]:
        return unknown_command("pvenode", call.args)
    given = {name: value for name in _FILTERS if (value := option(call.args[2:], f"--{name}")) is not None}
    rows = [{**row, "status": _outcome(row)} for row in listed(call.facts.node, given).data]
    if option(call.args, "--output-format") == "json":
        return Result(out=json.dumps(rows, sort_keys=True, separators=(",", ":")) + "\n")
    return Result(out="".join(_line(call.facts, row) for row in rows))


def _outcome(row: dict[str, Any]) -> str:
    return row["status"] if row["status"] in ("OK", "RUNNING") else "ERROR"


def _line(facts: NodeFacts, row: dict[str, Any]) -> str:
    """Return a row of the table, without its borders."""
    columns = [str(row[name]) for name in ("upid", "type", "id", "user")]
    return " ".join([*columns, clock_text(row["starttime"]), row["status"]]) + "\n"
