"""Find out whether the nodes have the programs that faults declare, and reach the BMCs and PDUs. Only reads."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.power import BMC, rescuers
from pytest_pveha.faults.power_state import bmc_of
from pytest_pveha.faults.prerequisites import RESCUERS, Device, Prerequisites, Switched
from pytest_pveha.handles.bmc import NodeCommands
from pytest_pveha.handles.fence_path import STDIN, FencePath
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.software import missing_programs
from pytest_pveha.handles.site import Site
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.packages import IPMITOOL, PROGRAMS, Program, program_named
from pytest_pveha.terms.refusals import OUT_OF_REACH, PROGRAM_MISSING, READ_ONLY, program_missing

PDU_COMMAND_FAILS = define(
    "pdu-command-fails",
    "the command pdu.from_nodes.status of {subject} fails on {nodes}, so tests that switch its outlets may be refused",
    "Try the command there. It got its secret through a pipe, whereas a run gives it a file",
    "warning",
)


@dataclass(frozen=True, slots=True)
class _Attempt:
    """What happened when a node asked another node's BMC or PDU for the power state."""

    trouble: str = ""
    """Why it failed; empty if it worked."""
    missing: Program | None = None
    is_optional: bool = False
    """Whether that program is a fence agent. Nodes without one needn't be able to switch the victim."""
    is_doubtful: bool = False
    """Whether it may have failed only because of how we asked."""


class _Failure(NamedTuple):
    """The first device that a node couldn't ask."""

    victim: str
    way: _Attempt


class Equipment:
    """Asks each question once: one command for all programs of a node, and one for each way that is needed."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._missing: dict[tuple[str, Program], bool] = {}
        self._attempts: dict[tuple[str, str, Device], _Attempt] = {}
        self._refused: dict[tuple[str, Device], _Attempt] = {}
        self._rights: dict[str, list[Finding]] = {}

    def lacks(self, needs: Prerequisites, victim: Node, unusable: Collection[str] = ()) -> list[Finding]:
        """Return the programs, rights and ways to switch power that such a fault lacks on the victim.

        A finding of the level ``unknown`` says what couldn't be read.

        Args:
            unusable: the nodes whose BMCs don't respond to us, or refuse our login. No node tries them again.
        """
        nodes = self._site.nodes.names if needs.on_every_node else (victim.name,)
        findings = list(self._programs(needs.programs, nodes))
        # node → the device (BMC or PDU) through which the fault switches its power
        switched = needs.switched(self._site, victim)
        by_bmc = [name for name, device in switched.items() if device == "bmc"]
        if any(name in unusable for name in by_bmc):
            return findings
        for name in by_bmc:
            findings += self._read_only(name)
        # rescuers are other nodes whose undo timers switch the power on again if we die
        needs_no_rescuers = self._site.without_dead_men and by_bmc
        if switched and not needs_no_rescuers:
            findings += self._too_few_rescuers(switched)
            # some faults let another node cut the power, so that node must reach the victim's BMC
            if (peer := needs.peer(self._site, victim)) is not None:
                findings += self._too_few_peers([peer.name], 1, {victim.name: "bmc"})
        return list(dict.fromkeys(findings))

    def without(self, program: Program) -> list[str]:
        """Return the nodes that lack the program, as far as they tell."""
        answers = self._site.nodes.answering(lambda node: self._is_missing(node.name, program))
        return [name for name, missing in answers.items() if missing]

    def _is_missing(self, node: str, program: Program) -> bool:
        if (node, program) not in self._missing:
            asked = dict.fromkeys((*PROGRAMS, program))
            missing = missing_programs(self._site.nodes[node], asked)
            self._missing |= {(node, known): known in missing for known in asked}
        return self._missing[node, program]

    def _programs(self, programs: Iterable[Program], nodes: Collection[str]) -> Iterator[Finding]:
        """Yield a finding for each program that some of these nodes lack, and for each node that doesn't respond."""
        for program in programs:
            lacking = []
            for name in nodes:
                try:
                    if self._is_missing(name, program):
                        lacking.append(name)
                except SiteError as error:
                    yield PROGRAM_MISSING.unknown(f"{name} doesn't tell which programs it has", name, str(error))
            if lacking:
                yield program_missing(program, lacking)

    def _read_only(self, victim: str) -> list[Finding]:
        """Return a finding if the BMC says that our user may not switch power. Many BMCs don't tell."""
        if victim not in self._rights:
            self._rights[victim] = []
            node = self._site.nodes[victim]
            with suppress(SiteError):  # the fault, or `pveha check`, reports a BMC that doesn't respond
                status = self._commands(node, "bmc").status
                if status and status[0][0] == IPMITOOL.name:  # over IPMI, such a user can't even log in
                    return []
                access = bmc_of(node).access(self._site.clock.deadline(BMC))
                if access.may_switch is False:
                    self._rights[victim] = [READ_ONLY(victim, user=access.user, role=access.level)]
        return self._rights[victim]

    def _too_few_rescuers(self, switched: Switched) -> Iterator[Finding]:
        """Yield why too few other nodes could switch these nodes on again. Ask in the order of the undo timers."""
        others = [name for name in rescuers(self._site, next(iter(switched))) if name not in switched]
        return self._too_few_peers(others, RESCUERS, switched)

    def _too_few_peers(self, peers: list[str], wanted: int, switched: Switched) -> Iterator[Finding]:
        """Yield why fewer than ``wanted`` peers can reach all these BMCs and PDUs; nothing if enough can."""
        able = 0
        failed: dict[str, _Failure] = {}
        unanswered: list[Finding] = []
        for peer in peers:
            try:
                failure = self._first_failure(peer, switched)
            except SiteError as error:
                headline = f"we can't tell whether {peer} could switch {', '.join(switched)}"
                unanswered.append(OUT_OF_REACH.unknown(headline, peer, str(error)))
                continue
            if failure is None:
                able += 1
            elif not failure.way.is_optional:
                failed[peer] = failure
            if able == wanted:
                return
        # fewer are enough if there are no more peers; those without the optional agent don't count
        needed = min(wanted, able + len(failed) + len(unanswered))
        if able + len(unanswered) >= needed:
            yield from unanswered
        else:
            yield from self._findings_of(failed, switched)

    def _findings_of(self, failed: Mapping[str, _Failure], switched: Switched) -> Iterator[Finding]:
        """Yield a finding for each peer that couldn't ask a victim's BMC or PDU for the power state."""
        for peer, failure in failed.items():
            victim, attempt = failure
            if attempt.missing is not None:
                yield program_missing(attempt.missing, self._lacking(attempt.missing, peer))
            elif attempt.is_doubtful:
                yield PDU_COMMAND_FAILS(victim, attempt.trouble, nodes=[peer])
            else:
                with_same_failure = [name for name in failed if failed[name] == failure]
                yield OUT_OF_REACH(victim, attempt.trouble, device=switched[victim].upper(), nodes=with_same_failure)

    def _lacking(self, program: Program, peer: str) -> list[str]:
        """Return the nodes to name as lacking the program: all of them if a package has it, or else only the peer."""
        return (self.without(program) if program.package else []) or [peer]

    def _first_failure(self, peer: str, switched: Switched) -> _Failure | None:
        for victim, device in switched.items():
            if (peer, victim, device) not in self._attempts:
                self._attempts[peer, victim, device] = self._try(self._site.nodes[peer], victim, device)
            if (way := self._attempts[peer, victim, device]).trouble:
                return _Failure(victim, way)
        return None

    def _try(self, peer: Node, victim: str, device: Device) -> _Attempt:
        """Let the peer ask the victim's BMC or PDU for the power state, and return what went wrong, if anything."""
        if refused := self._refused.get((victim, device)):  # another failed login may lock the account
            return refused
        commands = self._commands(self._site.nodes[victim], device)
        if not commands.status:
            return _Attempt()
        program = program_named(commands.status[0][0])
        with suppress(SiteError):  # the command below also reports a missing program
            if program.package and self._is_missing(peer.name, program):
                return _Attempt(f"{program} isn't installed", program)
        reply = FencePath(peer, victim, commands, self._site.clock).power_state(round(BMC))
        if reply.succeeded:
            return _Attempt()
        if reply.missing:
            return _Attempt(reply.trouble, program_named(reply.missing), is_optional=reply.missing == commands.program)
        if reply.refused:
            return self._refused.setdefault((victim, device), _Attempt(f"it refused the login: {reply.trouble}"))
        # we pass the secret through a pipe, and a run passes a file, so this failure may be only ours
        reads_a_pipe = device == "pdu" and any(STDIN in word for word in commands.status[0])
        return _Attempt(reply.trouble, is_doubtful=reads_a_pipe and not reply.silent)

    def _commands(self, victim: Node, device: Device) -> NodeCommands:
        """Return the commands with which another node reads that BMC or PDU. They take the secret from stdin."""
        if device == "bmc":
            return bmc_of(victim).from_a_node(STDIN, self._site.clock.deadline(BMC))
        way = victim.pdu.from_nodes if victim.pdu is not None else None
        assert way is not None  # no fault declares it otherwise
        _, status = way.at(STDIN)
        return NodeCommands(on=(), reset=(), status=(status,), off=(), tells=(), secret=way.secret())
