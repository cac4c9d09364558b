"""Read the files that runs from any machine have left on the nodes, and ask such a run to stop."""

import json
import re
from dataclasses import dataclass, field
from typing import Any

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.safety.dead_man import ABOUT, ACT, ASKED, CHANGES, STOP, STORE
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.operator_questions import WORDS, OperatorAnswer, is_step

_RUN_ID = re.compile(r"[0-9a-f]{8}")
"""A run's id. Nothing else in the store is ours."""


@dataclass(frozen=True, slots=True)
class OperatorQuestion:
    """A node's copy of a question to an operator."""

    text: str
    who: str
    settled: bool
    """Whether the step was seen to be done, or the run no longer waited for it."""
    said: OperatorAnswer | None
    at: int
    """When it was written (epoch ns, by the asking machine's clock)."""


@dataclass(frozen=True, slots=True)
class RunOnNodes:
    """One run's files, merged from all nodes."""

    run: str
    about: dict[str, Any]
    plans: dict[str, dict[str, Any]]
    """Each fault that wasn't closed on all nodes → its plan."""
    unreadable: set[str] = field(default_factory=set)
    """Faults without a readable copy of the plan."""
    asked: dict[str, OperatorQuestion] = field(default_factory=dict)
    """Step → the newest copy of its question to an operator."""
    changes: dict[int, list[Any]] = field(default_factory=dict)
    """When a copy of the open changes was written → that copy."""


def remembered(site: Site) -> dict[str, RunOnNodes]:
    """Return the runs that left something on any node that answers, by id.

    Raises:
        SiteError: no node answers.
    """
    runs: dict[str, RunOnNodes] = {}
    errors = []
    for node in site.nodes:
        try:
            _add_runs_of_node(node, site, runs)
        except SiteError as error:
            errors.append(str(error))
    if len(errors) == len(site.nodes):
        raise SiteError(f"no node could be asked what earlier runs left: {errors[0]}")
    return runs


def _add_runs_of_node(node: Node, site: Site, runs: dict[str, RunOnNodes]) -> None:
    """Merge the files of all runs on this node into ``runs``."""
    for run_id in node.disk.names(STORE, site.clock.deadline(ACT)):
        if not _RUN_ID.fullmatch(run_id):
            continue
        deadline = site.clock.deadline(ACT)
        run = runs.setdefault(run_id, RunOnNodes(run_id, {}, {}))
        for file_name in node.disk.names(f"{STORE}/{run_id}", deadline):
            _add_file(run, node, file_name, deadline)


def _add_file(run: RunOnNodes, node: Node, file_name: str, deadline: Deadline) -> None:
    """Merge one of a node's files into ``run``: an operator's question, open changes, ``run.json`` or a plan.

    The newest copy of a question wins. A plan or ``run.json`` isn't read again if another node had a usable copy.
    """
    path = f"{STORE}/{run.run}/{file_name}"
    if file_name.endswith(ASKED):
        step = file_name.removesuffix(ASKED)
        if is_step(step):
            question = _parse_question(_read_object(node, path, deadline))
            if step not in run.asked or question.at > run.asked[step].at:
                run.asked[step] = question
    elif file_name == CHANGES:
        match _read_object(node, path, deadline):
            case {"at": int(written_at), "changes": list(changes)}:
                run.changes[written_at] = changes
    elif file_name == ABOUT:
        if not run.about:
            run.about.update(_read_object(node, path, deadline))
    elif file_name.endswith(".json") and not file_name.startswith("."):
        fault = file_name.removesuffix(".json")
        if fault not in run.plans:
            _add_plan(run, fault, _read_object(node, path, deadline))


def _add_plan(run: RunOnNodes, fault: str, plan: dict[str, Any]) -> None:
    """Add the fault's plan to ``run``, or mark the fault as unreadable if the plan lacks its type or parameters."""
    if isinstance(plan.get("type"), str) and isinstance(plan.get("params"), dict):
        run.plans[fault] = plan
        run.unreadable.discard(fault)
    else:
        run.unreadable.add(fault)


def _parse_question(content: dict[str, Any]) -> OperatorQuestion:
    """Return the question in a file. Unreadable content counts as a question without an answer."""
    answer = None
    if content.get("word") in WORDS:
        answer = OperatorAnswer(content["word"], str(content.get("user") or "nobody knows who"))
    written_at = content.get("at")
    if not isinstance(written_at, int) or isinstance(written_at, bool):
        written_at = 0
    return OperatorQuestion(
        text=str(content.get("text") or "(what exactly cannot be read any more)"),
        who=str(content.get("who") or "somebody"),
        settled=content.get("settled") is True,
        said=answer,
        at=written_at,
    )


def ask_to_stop(site: Site, run: str, why: str) -> list[str]:
    """Ask a run, on whatever machine, to stop. Return the nodes that have the request.

    Raises:
        SiteError: the request couldn't be written to any node.
    """
    if not _RUN_ID.fullmatch(run):
        raise SiteError(f"the cluster's lock names run {run!r}, which is no run of ours; look at it on a node")
    asked = []
    errors = []
    for node in site.nodes:
        try:
            node.disk.write(f"{STORE}/{run}/{STOP}", f"{why}\n", site.clock.deadline(ACT))
            asked.append(node.name)
        except SiteError as error:
            errors.append(str(error))
    if not asked:
        raise SiteError(f"no node could be told that run {run} is to end: {'; '.join(errors)}")
    return asked


def _read_object(node: Node, path: str, deadline: Deadline) -> dict[str, Any]:
    """Return the JSON object in a file on the node, or an empty dict if the file contains anything else."""
    text = node.disk.read(path, deadline)
    try:
        value = json.loads(text)
    except ValueError, RecursionError:
        return {}
    return value if isinstance(value, dict) else {}
