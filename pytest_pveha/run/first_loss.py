"""After a site's first loss of a node, ask a person whether the run goes on."""

from collections.abc import Sequence, Set

from pytest_pveha.base.errors import PreflightRefused, StopAsked
from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.journal import of_kind
from pytest_pveha.logbook.kinds import FaultInject, FaultPlan
from pytest_pveha.observe.operator import ask_operator
from pytest_pveha.observe.questions import Terminal
from pytest_pveha.results.history import History
from pytest_pveha.run.run import Run
from pytest_pveha.scenario.footprint import loses_a_node

STEP = "go-on"
"""The question's name for ``pveha answer``."""

GO_ON = "to go on without being asked, write `after_first_loss: continue` into the inventory's block consent"


def will_ask(inventory: InventoryFile, history: History) -> bool:
    """Return whether a run asks after its first loss of a node: the inventory wants that, and no run has proven one."""
    consent = inventory.model.consent
    if consent is None or consent.after_first_loss == "continue":
        return False
    proving = {fault.proves or fault.kind for fault in by_kind().values() if loses_a_node(fault)}
    return not any(proof.cell.fault in proving for proof in history.proofs)


def is_first_loss(run: Run, last: Set[str | None]) -> bool:
    """Return whether the last test took a node away, and neither an earlier test nor an accepted run did.

    Args:
        last: the ids of the last test and its event.
    """
    if not will_ask(run.declared, run.asked.history):
        return False
    loss_types = {fault.__name__ for fault in by_kind().values() if loses_a_node(fault)}
    type_of_fault = {plan.fault: plan.type for _, plan in of_kind(run.journal.lines, FaultPlan)}
    tests_with_loss = {
        line.test
        for line, injected in of_kind(run.journal.lines, FaultInject)
        if type_of_fault.get(injected.fault) in loss_types
    }
    # a loss by any other test would have been the first
    return bool(tests_with_loss) and tests_with_loss <= last


def refused(run: Run, terminal: Terminal, verdicts: Sequence[str], left: int) -> str | None:
    """Ask whether to go on, and return why the run ends; None if it goes on.

    Args:
        verdicts: the results of that loss's tests, one line each.
        left: how many tests are left that break something.
    """
    if not terminal.listens:
        return f"this was the cluster's first loss of a node, and there is no terminal to ask whether to go on; {GO_ON}"
    text = "\n".join(
        [
            "This was the first loss of a node on this cluster.",
            *verdicts,
            f"Shall the run go on with {left} more destructive test{'' if left == 1 else 's'}?",
        ]
    )
    try:
        ask_operator(run.observer, STEP, text)
    except (PreflightRefused, StopAsked) as error:
        return f"after the cluster's first loss of a node: {error}"
    return None
