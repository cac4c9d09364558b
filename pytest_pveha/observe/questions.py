"""The questions that a run or a healer puts to the operator, and the answers."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from pytest_pveha.base.clock import SECOND, Clock
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.rack_operator import RackOperator
from pytest_pveha.logbook.journal import Write
from pytest_pveha.logbook.kinds import AnswerLine, AskLine, Note
from pytest_pveha.logbook.operator_questions import MEANINGS, OperatorAnswer, OperatorInbox, Question, Word, login
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.refusals import NO_UNDO, refusal

_BOOT_AFTER_ANSWER = 300.0
"""Seconds after an answer in which a machine or its BMC answers again."""


class Terminal(Protocol):
    """The terminal on which the run was started."""

    @property
    def listens(self) -> bool:
        """Whether the operator can type there."""

    def show(self, text: str) -> None:
        """Show the text, and forget what was typed before."""

    def ask(self, question: str) -> None:
        """Leave the cursor behind the question, until a line is typed."""

    def withdraw(self) -> None:
        """End the question's line without an answer."""

    def typed(self) -> str | None:
        """Return a line that was typed since, or None."""


@dataclass(frozen=True, slots=True)
class Contact:
    """How the operator can be asked during a run, or while it is healed."""

    desk: OperatorInbox
    terminal: Terminal | None = None
    stop_asked: Callable[[], str | None] = lambda: None
    """Why the run is to end now; None while it may go on."""
    keep: Callable[[Question, OperatorAnswer | None], bool] = lambda question, said: True
    """Writes a question and its answer where a healer on another machine finds them; returns whether it will."""


class Questions:
    """All questions of this process to the operator. Without a contact none can be put."""

    def __init__(self, clock: Clock, write: Write, tell: Callable[[str, str], None], contact: Contact | None) -> None:
        self._clock = clock
        self._write = write
        self._tell = tell
        self._contact = contact
        self._open: dict[str, int] = {}
        """Step of each question without an answer → when (mono ns) it was last seen to have none."""
        self._asked: set[str] = set()
        """The steps whose questions this process has put."""
        self._prompts: dict[str, str] = {}
        """Step of each question at which the terminal's cursor waits → its last line."""
        self._until = 0
        """When the time for all answers is over (mono ns)."""

    @property
    def contact(self) -> Contact:
        """How the operator can be asked. SiteError if no run is open."""
        if self._contact is None:
            raise SiteError("nobody can be asked here: no run is open")
        return self._contact

    def remind(self, step: str, text: str, operator: RackOperator, within: float) -> None:
        """Put the question, unless this process did already."""
        if step not in self._asked:
            self.put(step, text, operator, within)

    def put(
        self, step: str, text: str, operator: RackOperator, within: float, *, harmful: bool = False, waits: bool = False
    ) -> None:
        """Put the question on the terminal, call the operator, and let ``pveha answer`` take the answer.

        Args:
            harmful: whether the operator is to break something. Then a healer on another machine must know of it.
            waits: whether the run does nothing else until the answer comes. Then the terminal shows a prompt. If the
                text ends in a question mark, its last line is that prompt.

        Raises:
            PreflightRefused: it is harmful, and such a healer would not know of it. The question was not put.
        """
        self._asked.add(step)
        contact = self.contact
        question = contact.desk.ask(step, text, operator.who)
        is_saved_on_nodes = contact.keep(question, None)
        if harmful and not is_saved_on_nodes:
            self.drop(step)
            raise refusal(
                NO_UNDO,
                f"the request to {operator} ({step}) couldn't be saved on most nodes, so `pveha heal` on another "
                f"machine would not know of it; nobody was asked. Repair SSH to the nodes, or make room in /var",
            )
        AskLine(step, text, operator.who, within).write_to(self._write)
        now = self._clock.now().mono
        self._open[step] = now
        self._until = max(self._until, now + round((within + _BOOT_AFTER_ANSWER) * SECOND))
        message = f"{operator}: {text}\nThen type: {question.command} done (or: refuse)"
        terminal = contact.terminal
        if terminal is None:
            self._tell("", message)
        elif not terminal.listens:
            terminal.show(message)
        elif waits and text.endswith("?"):
            *explanation, prompt = text.splitlines()
            instructions = (
                f"The run waits for {length(within)}. In another terminal, type: {question.command} yes (or: no)"
            )
            terminal.show("\n".join([*explanation, instructions]))
            self._prompt(terminal, step, f"{prompt} [y/n]")
        else:
            terminal.show(f"{message}\nHere it is enough to type yes (done) or no (refuse).")
            if waits:
                self._prompt(terminal, step, "Is it done? [y/n]")
        try:
            operator.call(f"{message}\n", self._clock)
        except SiteError as error:
            Note(str(error)).write_to(self._write)
            self._tell("", str(error))

    def _prompt(self, terminal: Terminal, step: str, line: str) -> None:
        self._prompts[step] = line
        terminal.ask(line)

    def _end_prompt(self, step: str) -> None:
        if self._prompts.pop(step, None) and (terminal := self.contact.terminal) is not None:
            terminal.withdraw()

    def _typed(self, step: str) -> Word | None:
        """Return the answer that was typed on the terminal. After any other line, ask again."""
        terminal = self.contact.terminal
        if terminal is None or (line := terminal.typed()) is None:
            return None
        word = MEANINGS.get(line.strip().lower())
        if word is None:
            terminal.show("Please type y for yes, or n for no.")
            if step in self._prompts:
                terminal.ask(self._prompts[step])
        return word

    def said(self, step: str) -> OperatorAnswer | None:
        """Return the answer to that step, or None. A new answer closes the question, and goes into the journal."""
        contact = self.contact
        unanswered_at = self._open.get(step)
        now = self._clock.now().mono
        channel = "pveha answer"
        # a line typed on the terminal answers only the newest open question
        if unanswered_at is not None and step == next(reversed(self._open)) and (word := self._typed(step)) is not None:
            contact.desk.say(step, word, login())
            channel = "terminal"
        said = contact.desk.answer(step)
        if unanswered_at is None:
            return said
        if said is None:
            self._open[step] = now
            return None
        del self._open[step]
        self._end_prompt(step)
        self._copy_for_healers(step)
        AnswerLine(step, said.word, said.user, channel, unanswered_at, now).write_to(self._write)
        return said

    def record_answers(self) -> None:
        """Write every new answer into the journal."""
        for step in list(self._open):
            self.said(step)

    def asked(self, step: str) -> bool:
        """Whether this process, or one before it, put that question, and the step was not seen to be done."""
        question = self.contact.desk.question(step)
        return question is not None and not question.settled

    def settle(self, step: str) -> None:
        """The step was seen to be done."""
        self.contact.desk.settle(step)
        self._copy_for_healers(step)

    def drop(self, step: str) -> None:
        """Take the question back: the run no longer waits for its answer."""
        self._open.pop(step, None)
        self._end_prompt(step)
        self.settle(step)

    def over(self) -> bool:
        """Whether the time for all answers has passed."""
        return self._clock.now().mono >= self._until

    def clear(self) -> None:
        """Take back all questions, and forget that they were put."""
        self._open.clear()
        self._asked.clear()
        if self._contact is not None:
            self._contact.desk.clear()

    def _copy_for_healers(self, step: str) -> None:
        contact = self.contact
        if (question := contact.desk.question(step)) is not None:
            contact.keep(question, contact.desk.answer(step))
