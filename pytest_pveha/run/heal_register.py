"""Who heals if this run dies: the register of open runs, the nodes' own memory, and a supervisor."""

import socket
from collections.abc import Callable, Sized
from typing import Any

from pytest_pveha import __version__
from pytest_pveha.base.errors import Unrecorded
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.faults.safety.heal_fault import record_fired
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.open_runs import OpenRuns, lost_offers, open_changes, open_faults
from pytest_pveha.logbook.operator_questions import OperatorAnswer, Question
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.run.run_journal import RunJournal
from pytest_pveha.staging.healing import supervisor
from pytest_pveha.staging.healing.home_trial import passed_networks
from pytest_pveha.staging.trials.attempts import best_results


class HealRegister:
    """This run's entries, while it may have anything to heal."""

    def __init__(
        self,
        inventory: InventoryFile,
        runs: OpenRuns,
        journal: RunJournal,
        dead_men: DeadMen,
        stop_asked: Callable[[], str | None],
    ) -> None:
        """Prepare the entries by which ``pveha heal`` finds this run: in ``runs`` on this machine, and on the nodes."""
        self._inventory = inventory
        self._runs = runs
        self._journal = journal
        self._dead_men = dead_men
        self.stop_asked = stop_asked
        """Why the run is to end now; None while it may go on."""
        self._found: Snapshot | None = None
        """The state to which a healer must bring the site."""
        self._supervisor: supervisor.Supervisor | None = None
        """The process that heals if this run dies; None until the first change or fault."""
        self._is_on_nodes = False
        """Whether the nodes have a record of this run."""
        self._learned: dict[str, list[dict[str, Any]]] = {}
        """What that record has of the run's observations. A heal from another machine must check those again."""
        self.changes: Sized = ()
        """The run's open changes. While there are any, it stays on the register."""

    def found(self, found: Snapshot) -> None:
        """From now on, a healer is to heal the site to this state."""
        self._found = found

    def opened(self) -> None:
        """Before each fault: make sure that the supervisor lives, and put the run on the register and the nodes.

        Raises:
            Unrecorded: the journal has ended, or the supervisor cannot be started.
            PreflightRefused: the supervisor isn't ready, or has ended.
        """
        journal = self._journal
        if journal.unrecorded:
            raise Unrecorded(journal.unrecorded)
        if self._supervisor is None:
            try:
                self._supervisor = supervisor.Supervisor(journal.folder, self._inventory.path)
            except OSError as error:
                raise Unrecorded(f"{journal.folder}: the supervisor cannot be started: {error.strerror}") from error
        self._supervisor.confirm()
        self.keep()

    def keep(self) -> None:
        """Put the run on the register and the nodes: it has something to heal."""
        self._runs.add(self._journal.folder)
        lines = self._journal.lines
        learned = {
            "passed_networks": [result.to_json() for result in best_results(passed_networks(lines))],
            "lost_services": [loss.to_json() for loss in lost_offers(lines)],
        }
        if not self._is_on_nodes or learned != self._learned:
            assert self._found is not None
            self._is_on_nodes = True
            about = {"site": self._inventory.name, "cluster": self._found.cluster, "host": socket.gethostname()}
            for_healing = {"found": self._found.to_json(), "granted_restarts": self._inventory.granted_restarts}
            self._dead_men.begin({**about, "pveha": __version__, **for_healing, **learned})
            self._learned = learned

    def keep_question(self, question: Question, said: OperatorAnswer | None) -> bool:
        """Write a question to the operator on the nodes, if they remember this run. Return whether a majority did."""
        return self._is_on_nodes and self._dead_men.asked(question, said)

    def closed(self) -> None:
        """Clear the nodes and the register, because all faults are healed.

        The run stays registered while it has open changes, or if its journal broke off with something still open.
        """
        cleared = self._dead_men.clear(keep_changes=bool(self.changes))
        self._is_on_nodes = False
        # the journal must show each undo timer that has fired on a node
        for fault, fired in cleared.items():
            record_fired(self._journal.write, fault, fired)
        if self.changes:
            self.keep()
            return
        journal = self._journal
        if journal.unrecorded and (open_faults(journal.lines) or open_changes(journal.lines)):
            return
        self._runs.remove(journal.folder)

    def dismiss(self) -> None:
        """End the supervisor, if there is one."""
        if self._supervisor is not None:
            self._supervisor.dismiss()
