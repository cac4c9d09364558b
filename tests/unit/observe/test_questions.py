"""The operator is asked by every way there is, and what they answer is in the journal."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import cast

import pytest

from pytest_pveha.base.clock import SECOND, Clock, LiveClock
from pytest_pveha.base.errors import PreflightRefused, ProtocolError, SiteError, StopAsked
from pytest_pveha.handles.rack_operator import RackOperator
from pytest_pveha.logbook.operator_questions import OperatorAnswer, OperatorInbox, Question
from pytest_pveha.observe.operator import ask_operator
from pytest_pveha.observe.questions import Contact, Questions
from tests.support.fake_site import ManualClock, fake_observer

RUN = "0a1b2c3d"


@dataclass
class Screen:
    """A terminal that keeps what it shows."""

    shown: list[str] = field(default_factory=list)
    lines: list[str] = field(default_factory=list)
    listens: bool = True
    prompts: list[str] = field(default_factory=list)
    waits: bool = False

    def ask(self, question: str) -> None:
        self.prompts.append(question)
        self.waits = True

    def withdraw(self) -> None:
        self.waits = False

    def show(self, text: str) -> None:
        self.shown.append(text)

    def typed(self) -> str | None:
        return self.lines.pop(0) if self.lines else None


@dataclass
class Scene:
    """A run with nothing but an operator in it."""

    desk: OperatorInbox
    clock: ManualClock = field(default_factory=lambda: ManualClock(0, utc=0))
    screen: Screen = field(default_factory=Screen)
    why: str | None = None

    def __post_init__(self) -> None:
        contact = Contact(self.desk, self.screen, lambda: self.why)
        self.observer = fake_observer(
            clock=self.clock, cluster=dict(membership=SiteError("no answer")), contact=contact
        )
        self.clock.simulated = True
        self.written = self.observer.lines
        self.questions = self.observer.questions

    def ask(self, step: str, text: str, hand: RackOperator, within: float | None = None) -> None:
        ask_operator(self.observer, step, text, hand, within)

    def asking(self, contact: Contact | None) -> Questions:
        """The questions of another process, which reaches the operator so."""
        return Questions(self.clock, self.observer.write, lambda waiting_for, saw: None, contact)


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    """A desk in a directory of its own."""
    return Scene(OperatorInbox(RUN, {"PVEHA_STATE": str(tmp_path)}))  # type: ignore[return-value]


JANE = RackOperator("J. Doe", "+49 30 1", 60.0)


def test_an_answer_from_another_terminal_is_on_record(scene: Scene) -> None:
    """Who said what, between which moments, and by which way."""
    scene.clock.events[7] = lambda: scene.desk.say("ready", "done", "jdoe")
    scene.ask("ready", "stand there", JANE)
    assert scene.observer.written("ask") == [{"step": "ready", "text": "stand there", "who": "J. Doe", "within": 60.0}]
    (answer,) = scene.observer.written("answer")
    assert (answer["answer"], answer["user"], answer["way"]) == ("done", "jdoe", "pveha answer")
    assert (answer["low"], answer["high"]) == (6 * SECOND, 7 * SECOND)
    assert scene.desk.open() == []


def test_what_to_type_stands_on_the_terminal(scene: Scene) -> None:
    """Whom it is for, what to do, the command for elsewhere, and that the word is enough here."""
    scene.screen.lines = ["done"]
    scene.ask("ready", "stand there", JANE)
    (text,) = scene.screen.shown
    assert text.splitlines() == [
        "J. Doe (+49 30 1): stand there",
        "Then type: pveha answer 0a1b2c3d ready done (or: refuse)",
        "Here it is enough to type yes (done) or no (refuse).",
    ]
    assert scene.observer.written("answer")[0]["way"] == "terminal"


def test_a_terminal_that_nobody_types_at_says_so(scene: Scene) -> None:
    """Nobody is told to type where it would not be read."""
    scene.screen.listens = False
    scene.questions.put("ready", "stand there", JANE, 60)
    assert "Here" not in scene.screen.shown[0]


@pytest.mark.parametrize("word", ["n", "no", "refuse"])
def test_no_refuses(scene: Scene, word: str) -> None:
    scene.screen.lines = [word]
    with pytest.raises(PreflightRefused):
        scene.ask("ready", "stand there", JANE)
    assert [each["answer"] for each in scene.observer.written("answer")] == ["refuse"]


@pytest.mark.parametrize("word", ["DONE ", "Yes", "y"])
def test_other_words_are_no_answer(scene: Scene, word: str) -> None:
    """They are shown what counts, and waited for."""
    scene.screen.lines = ["maybe", word]
    scene.ask("ready", "stand there", JANE)
    assert scene.screen.shown[1] == "Please type y for yes, or n for no."
    assert scene.screen.prompts == ["Is it done? [y/n]"] * 2
    assert [each["answer"] for each in scene.observer.written("answer")] == ["done"]


def test_a_question_ends_in_a_prompt_that_enter_alone_does_not_answer(scene: Scene) -> None:
    scene.screen.lines = ["", "y"]
    scene.ask("go-on", "A node was lost.\nGo on?", JANE, within=900)
    assert scene.screen.shown[0].splitlines() == [
        "A node was lost.",
        "The run waits for 15 min. In another terminal, type: pveha answer 0a1b2c3d go-on yes (or: no)",
    ]
    assert (scene.screen.prompts, scene.screen.waits) == (["Go on? [y/n]"] * 2, False)
    assert [each["answer"] for each in scene.observer.written("answer")] == ["done"]


def test_a_prompt_without_an_answer_is_withdrawn(scene: Scene) -> None:
    with pytest.raises(PreflightRefused, match=r"\(go-on: Go on\?\)"):
        scene.ask("go-on", "A node was lost.\nGo on?", JANE)
    assert (len(scene.screen.prompts), scene.screen.waits) == (1, False)


def test_no_answer_in_time_is_a_refusal(scene: Scene) -> None:
    """After the time of the inventory, or of the test, and the message says how it could have been answered."""
    with pytest.raises(PreflightRefused, match=r"J\. Doe \(\+49 30 1\) gave no answer in 60 s .*pveha answer RUN"):
        scene.ask("ready", "stand there", JANE)
    assert scene.clock.now().mono == 60 * SECOND
    with pytest.raises(PreflightRefused, match="gave no answer in 5 s"):
        scene.ask("again", "stand there", JANE, within=5)
    assert scene.observer.written("answer") == []
    assert scene.desk.open() == []


def test_a_refusal_is_one(scene: Scene) -> None:
    """It ends the wait at once, and is on record."""
    scene.clock.events[3] = lambda: scene.desk.say("ready", "refuse", "jdoe")
    with pytest.raises(PreflightRefused, match=r"jdoe refuses \(ready: stand there\)"):
        scene.ask("ready", "stand there", JANE)
    assert scene.clock.now().mono == 3 * SECOND
    assert scene.observer.written("answer")[0]["answer"] == "refuse"


def test_a_wish_to_stop_is_heard_meanwhile(scene: Scene) -> None:
    """Nobody has to wait for the person who is waited for."""
    scene.clock.events[3] = lambda: setattr(scene, "why", "enough")
    with pytest.raises(StopAsked, match="enough"):
        scene.ask("ready", "stand there", JANE)
    assert scene.desk.open() == []


def test_asked_again_it_is_answered_again(scene: Scene) -> None:
    """An answer to the same question of before is none."""
    scene.clock.events = {1: lambda: scene.desk.say("ready", "done", "jdoe")}
    scene.ask("ready", "stand there", JANE)
    with pytest.raises(PreflightRefused, match="no answer"):
        scene.ask("ready", "stand there", JANE)


def test_the_one_who_is_called_hears_it_all(scene: Scene, tmp_path: Path) -> None:
    """The command has what stands on the terminal on its standard input, with what to type."""
    heard = tmp_path / "heard"
    hand = RackOperator("J. Doe", "", 60.0, ("tee", str(heard)))
    scene.questions.put("ready", "stand there", hand, 60)
    assert heard.read_text() == "J. Doe: stand there\nThen type: pveha answer 0a1b2c3d ready done (or: refuse)\n"


@pytest.mark.parametrize(
    ("page", "why"),
    [
        (("false",), "J. Doe ended with status 1"),
        (("/no/such/pager",), "can't be started: /no/such/pager: No such file or directory; look at operator.page"),
    ],
)
def test_a_call_that_fails_is_told_and_the_question_stands(scene: Scene, page: tuple[str, ...], why: str) -> None:
    """Whoever sits at the terminal can still do it."""
    scene.questions.put("ready", "stand there", RackOperator("J. Doe", "", 60.0, page), 60)
    assert why in scene.observer.written("note")[0]["text"]
    assert [each.step for each in scene.desk.open()] == ["ready"]
    with pytest.raises(ProtocolError):
        RackOperator("J. Doe", "", 60.0, page).call("x", cast("Clock", LiveClock()))


def test_a_reminder_is_no_second_question(scene: Scene) -> None:
    """Healing tries again every minute, and pages once."""
    for _ in range(3):
        scene.questions.remind("plug", "put it in", JANE, 60)
    assert len(scene.observer.written("ask")) == len(scene.screen.shown) == 1
    assert not scene.questions.over()
    scene.clock.seconds = 360
    assert scene.questions.over()
    scene.questions.clear()
    scene.questions.remind("plug", "put it in", JANE, 60)
    assert len(scene.observer.written("ask")) == 2


def test_outside_of_a_run_nobody_can_be_asked(scene: Scene) -> None:
    """That is an error of the site's, not a traceback; and nothing is to be cleared."""
    questions = scene.asking(None)
    with pytest.raises(SiteError, match="nobody can be asked here"):
        questions.put("ready", "stand there", JANE, 60)
    questions.record_answers()
    questions.clear()
    assert questions.over()


def test_what_breaks_something_is_asked_only_if_it_is_known_elsewhere(scene: Scene) -> None:
    """Else nobody is called, nothing waits for an answer, and the refusal says what to do."""
    kept: list[tuple[str, bool, str | None]] = []
    known = True

    def keep(question: Question, said: OperatorAnswer | None) -> bool:
        kept.append((question.step, question.settled, said.word if said else None))
        return known

    questions = scene.asking(Contact(scene.desk, scene.screen, keep=keep))
    questions.put("pull", "pull it", JANE, 60, harmful=True)
    scene.desk.say("pull", "done", "jdoe")
    questions.record_answers()
    questions.settle("pull")
    assert kept == [("pull", False, None), ("pull", False, "done"), ("pull", True, "done")]
    known = False
    questions.put("plug", "put it in", JANE, 60)
    shown = len(scene.screen.shown)
    with pytest.raises(PreflightRefused, match=r"request to J\. Doe .* couldn't be saved .* nobody was asked"):
        questions.put("pull", "pull it", JANE, 60, harmful=True)
    assert len(scene.screen.shown) == shown
    assert not questions.asked("pull")
