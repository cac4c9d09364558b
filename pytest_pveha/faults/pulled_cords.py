"""Ask an operator to pull a node's power cords, and to plug them in again."""

from dataclasses import dataclass

from pytest_pveha.base.errors import HarmSeen, WrongMachine
from pytest_pveha.faults.expected_log_lines import POWER_LOST
from pytest_pveha.faults.fault import Danger, DeadMan, Fault, Reach
from pytest_pveha.faults.mains import has_mains, note_bmc, switch_on, without_mains
from pytest_pveha.faults.operator_steps import owed, until_done
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.verbs import Broken, Faults, verb
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.rack_operator import RackOperator
from pytest_pveha.inventory import parse_duration
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.life import answers
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.operator import LOOK, NOBODY, ask_operator
from pytest_pveha.observe.site_facts.reachable import responding
from pytest_pveha.terms.refusals import ALREADY_DOWN, INVENTORY_INCOMPLETE, POWER_CONTROL_UNUSABLE, refusal


@dataclass(frozen=True, slots=True)
class CordPulled(Fault):
    """An operator pulls all power cords of a node. The BMC loses its power, too.

    Blast radius: the node and its guests. Undo: an operator plugs them in again.
    """

    kind = "cord-pulled"
    family = "power"
    means = "operator"
    danger = Danger.POWER
    prerequisites = Prerequisites()
    undo = (
        "an operator plugs all power cables of the node in again, and those of any other node without power, and "
        "switches the node on if it stays off; no operator pulls a power cable any more, whatever a terminal says"
    )
    takes = 480.0
    news = POWER_LOST
    proves = "mains-cut"
    bites_when_seen = True
    ends_feeding = True

    node: str
    name: str
    """The fault's name, with which the names of its questions begin."""
    silent: tuple[str, ...] = ()
    """Nodes that were silent before, such as by an outer fault."""

    @property
    def reach(self) -> Reach:
        return Reach(frozenset({self.node}))

    def summon(self, observer: Observer) -> None:
        """Ask the operator to go to the rack.

        Raises:
            PreflightRefused: the inventory names no operator, or they aren't ready in time.
        """
        node = observer.site.nodes[self.node]
        if node.operator is None:
            raise refusal(
                INVENTORY_INCOMPLETE,
                f"no operator can pull the power cable of {self.node}; add nodes.{self.node}.operator",
            )
        place = "" if node.room == node.name else f" (room: {node.room})"
        text = f"go to {self.node}{place}, find ALL its power cables, touch nothing yet, and say when you stand there."
        ask_operator(observer, self._step("ready"), text, node.operator)

    def preflight(self, observer: Observer) -> None:
        """Refuse unless the node responds, and its BMC, if it has one, says that it is on."""
        node = observer.site.nodes[self.node]
        if not answers(observer, node):
            raise refusal(
                ALREADY_DOWN, f"{self.node} is silent already, so no operator is asked to pull its power cable"
            )
        chassis = note_bmc(observer, node)
        if chassis not in ("on", "none"):
            raise refusal(
                POWER_CONTROL_UNUSABLE,
                f"the BMC of {self.node} must say that the chassis is on, and is {chassis}; no operator is asked to "
                f"pull its power cable",
            )

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Arm nothing: no node can plug in a cord."""
        return DeadMan.on_every()

    def inject(self, observer: Observer) -> None:
        """Ask the operator to pull the cords. Return when they say so or the node is seen to be dead."""
        operator = self._operator(observer)
        text = f"pull ALL power cables of {self.node} now, and leave them out until you are asked to put them in."
        observer.questions.put(self._step("pull"), text, operator, operator.answer_within, harmful=True)
        last_poll = observer.site.clock.now().mono

        def has_lost_power(observer: Observer) -> Answer:
            nonlocal last_poll
            node = observer.site.nodes[self.node]
            now = observer.site.clock.now().mono
            responds = answers(observer, node)
            if responds and now - last_poll < LOOK:  # while it lives, poll the cluster only now and then
                return no(f"{self.node} lives, and no operator says that its power cable is pulled")
            last_poll = now
            view = self._look(observer)
            return no(f"{self.node} lives") if responds else without_mains(observer, node, view)

        until_done(observer, self._step("pull"), operator, f"pull the power cable of {self.node}", has_lost_power)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the node and its BMC are silent, and the node left the membership.

        The node died between its last sign of life and the moment at which the cluster missed it. The operator's answer
        gives no time.
        """
        node = observer.site.nodes[self.node]
        answers(observer, node)  # records when it fell silent
        answer = without_mains(observer, node, self._look(observer))
        if answer.verdict == "no":
            return no(f"{answer.saw}; is one of its power cables still in?")
        if answer.verdict != "yes":
            return answer
        # the operator need no longer answer
        observer.questions.settle(self._step("pull"))
        silence = observer.change(f"answering/{self.node}")
        left_cluster = observer.change(f"membership/{self.node}")
        if silence is None or left_cluster is None:
            return answer
        (last_response, first_silence) = silence
        (_, first_missed) = left_cluster
        return yes(answer.saw, (last_response, max(first_silence, first_missed)))

    def heal(self, observer: Observer) -> None:
        """Tell operators which cords to plug in, and switch the node on at its BMC if it has power and stays off."""
        node = observer.site.nodes[self.node]
        operator = self._operator(observer)
        # the operator may still pull a cable, or has pulled one
        if owed(observer, self._step("pull")) or not responding(observer.site.clock, node):
            text = f"put ALL power cables of {self.node} in again, and leave them in from now on."
            observer.questions.remind(self._step("plug"), text, operator, operator.answer_within)
        for other in self._others_without_power(observer):
            problem = f"{other.name} is silent{', with its BMC' if other.bmc else ''}, and was not to be"
            text = f"{problem}: put ALL its power cables in again."
            other_operator = other.operator or operator
            observer.questions.remind(
                self._step(f"plug-{other.name.lower()}"), text, other_operator, other_operator.answer_within
            )
        switch_on(observer, node)

    def healed(self, observer: Observer) -> Answer:
        """Whether all power cables are in, and the node itself responds. Its BMC's "on" may be stale."""
        plugged = self._is_plugged_in(observer)
        if plugged.verdict != "yes":
            return plugged
        if not responding(observer.site.clock, observer.site.nodes[self.node]):
            return no(f"{plugged.saw}, but {self.node} doesn't respond yet")
        return plugged

    def _is_plugged_in(self, observer: Observer) -> Answer:
        """Whether the node has power, and no other node lost its power.

        If an operator was asked to pull and the node wasn't seen to die, a cord may be out unseen, or be pulled later.
        Then an operator must also say that all cords are in.
        """
        observer.questions.record_answers()
        if dark := self._others_without_power(observer):
            return no(f"{', '.join(other.name for other in dark)} has no power either: plug its power cables in again")
        answer = has_mains(observer, observer.site.nodes[self.node])
        if answer.verdict != "yes" or not owed(observer, self._step("pull")):
            return answer
        answered = observer.questions.said(self._step("plug"))
        if answered is None or answered.word != "done":
            return no(f"{answer.saw}, and no operator has said that all its power cables are in and stay in")
        return yes(f"{answer.saw}, and {answered.user} says that all its power cables are in")

    def _step(self, word: str) -> str:
        """Return the name of one of this fault's questions."""
        return f"{self.name}-{word}"

    def _operator(self, observer: Observer) -> RackOperator:
        return observer.site.nodes[self.node].operator or NOBODY

    def _look(self, observer: Observer) -> View:
        """Look at the cluster, and raise WrongMachine if the operator took the power from another node.

        That explains the harm that the look reports only if our node still responds, and another one is without power.
        """
        try:
            return observer.look()
        except HarmSeen as harm:
            if not responding(observer.site.clock, observer.site.nodes[self.node]):
                raise
            wrong = frozenset(other.name for other in self._others_without_power(observer))
            if not wrong:
                raise
            raise WrongMachine(
                f"{', '.join(sorted(wrong))} lost its power when the power cable of {self.node} was to be pulled, and "
                f"{self.node} still runs. The wrong cable was pulled, so nothing is proven. Label the power cables",
                wrong,
            ) from harm

    def _others_without_power(self, observer: Observer) -> list[Node]:
        """Return the other nodes that are silent together with their BMCs. No crash does that."""
        others = [node for node in observer.site.nodes if node.name not in (self.node, *self.silent)]
        silent = [node for node in others if not responding(observer.site.clock, node)]
        return [node for node in silent if note_bmc(observer, node) in ("silent", "none")]


@verb
def cord_pulled(faults: Faults, victim: Node, *, at_most: str = "45 min") -> Broken:
    """Keep all power cords of the node unplugged, by the operator whom the inventory names.

    Args:
        at_most: without the time that the operator has to pull.
    """
    site = faults.run.site
    operator_time = victim.operator.answer_within if victim.operator is not None else 0.0
    silent = tuple(node.name for node in site.nodes - {victim} if not responding(site.clock, node))
    return faults.run.break_with(
        # the tag is pveha-RUN-FAULT, and the fault takes its name from that
        lambda tag: CordPulled(victim.name, tag.split("-", 2)[2], silent),
        CordPulled.kind,
        (victim.name,),
        parse_duration(at_most) + operator_time,
    )
