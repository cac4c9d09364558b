"""Questions of a run to people, and their answers, as small files in this user's state directory.

``questions/RUN/STEP.json`` is a question, and ``STEP.answer`` beside it is the first answer. Each is written whole or
not at all, and only its owner may read it. The run, its healers and ``pveha answer`` all use these files.
"""

import contextlib
import json
import os
import pwd
import re
import shutil
from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, Final, Literal
from urllib.parse import quote

from pytest_pveha.base import linux
from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.logbook.private_files import private_directory, state_home

Word = Literal["done", "refuse"]
WORDS: Final = ("done", "refuse")
MEANINGS: Final[dict[str, Word]] = {
    **dict.fromkeys(("y", "yes", "done"), "done"),
    **dict.fromkeys(("n", "no", "refuse"), "refuse"),
}
"""What a person may type → the word that is stored."""

_STEP = re.compile(r"[a-z0-9][a-z0-9-]{0,79}")


@dataclass(frozen=True, slots=True)
class Question:
    """A step that a person is asked to do and to confirm, or to refuse."""

    run: str
    step: str
    text: str
    who: str
    pid: int
    """The id of the process that waits for the answer."""
    settled: bool = False
    """Whether the run saw that the step is done, so that it needs no answer."""

    @property
    def command(self) -> str:
        """The command that answers the question, in another terminal of the same user."""
        return f"pveha answer {self.run} {self.step}"

    @property
    def heard(self) -> bool:
        """Whether the process that asked still lives."""
        return linux.is_running(self.pid)


@dataclass(frozen=True, slots=True)
class OperatorAnswer:
    """An answer, and the user who gave it."""

    word: Word
    user: str


class OperatorInbox:
    """The questions of one run on this machine."""

    def __init__(self, run: str, environ: Mapping[str, str] = os.environ) -> None:
        self.run = run
        self._folder = state_home(environ) / "questions" / quote(run, safe="").replace(".", "%2E")

    def ask(self, step: str, text: str, who: str) -> Question:
        """Write the question, and discard earlier answers to the same step.

        Raises:
            UsageError: the step's name is invalid.
            EvidenceError: the question can't be written.
        """
        question = Question(self.run, _checked_step(step), text, who, os.getpid())
        self._write(question, anew=True)
        return question

    def question(self, step: str) -> Question | None:
        """Return the question of that step; None if there is none any more."""
        fields = _read(self._folder / f"{step}.json")
        try:
            return None if fields is None else Question(**fields)
        except TypeError:
            return None

    def open(self) -> list[Question]:
        """Return the questions that wait for an answer, sorted by step."""
        try:
            steps = sorted(path.stem for path in self._folder.glob("*.json"))
        except FileNotFoundError:  # the run has just deleted them
            return []
        asked = [question for step in steps if (question := self.question(step)) is not None]
        return [question for question in asked if not question.settled and self.answer(question.step) is None]

    def say(self, step: str, word: Word, user: str) -> OperatorAnswer:
        """Answer the question, and return the answer that counts: the first one, which may be an earlier one.

        Raises:
            UsageError: the step's name is invalid.
            EvidenceError: the answer can't be written.
        """
        path = self._answer(_checked_step(step))
        try:
            with contextlib.suppress(FileExistsError):  # there is an answer already
                write_whole(path, json.dumps({"word": word, "user": user}).encode() + b"\n", 0o600, new=True)
        except OSError as error:
            raise EvidenceError(
                f"{path}: cannot be written ({error.strerror}), so the run does not get this answer"
            ) from error
        return self.answer(step) or OperatorAnswer(word, user)

    def recall(self, step: str, text: str, who: str, settled: bool, said: OperatorAnswer | None) -> None:
        """Copy to this machine a question and its answer, from a run that asked on another machine and has ended.

        Raises:
            UsageError: the step's name is invalid.
            EvidenceError: one of the two can't be written.
        """
        self._write(Question(self.run, _checked_step(step), text, who, os.getpid(), settled), anew=True)
        if said is not None:
            self.say(step, said.word, said.user)

    def answer(self, step: str) -> OperatorAnswer | None:
        """Return the first answer; None if there is none yet."""
        fields = _read(self._answer(step))
        if fields is None or fields.get("word") not in WORDS:
            return None
        return OperatorAnswer(fields["word"], str(fields.get("user") or "nobody knows who"))

    def settle(self, step: str) -> None:
        """Note that the step was seen to be done, so that it needs no answer."""
        if (question := self.question(step)) is not None:
            self._write(replace(question, settled=True))

    def clear(self) -> None:
        """Delete all questions and answers of the run. The journal keeps them."""
        shutil.rmtree(self._folder, ignore_errors=True)

    def _answer(self, step: str) -> Path:
        return self._folder / f"{step}.answer"

    def _write(self, question: Question, *, anew: bool = False) -> None:
        """Write the question's file atomically. With ``anew``, delete an earlier answer to its step first."""
        path = self._folder / f"{question.step}.json"
        try:
            private_directory(self._folder)
            if anew:
                self._answer(question.step).unlink(missing_ok=True)
            write_whole(path, json.dumps(asdict(question)).encode() + b"\n", 0o600)
        except OSError as error:
            raise EvidenceError(
                f"{path}: cannot be written ({error.strerror}), so nobody can be asked; set PVEHA_STATE"
            ) from error


def login() -> str:
    """Return the name of the user who runs this process."""
    try:
        return pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        return f"user {os.getuid()}"


def is_step(text: str) -> bool:
    """Return whether a question can have that name."""
    return _STEP.fullmatch(text) is not None


def _checked_step(step: str) -> str:
    if not is_step(step):
        raise UsageError(f"{step!r} cannot be a step's name; use lower-case letters, digits and hyphens")
    return step


def _read(path: Path) -> dict[str, Any] | None:
    try:
        value = json.loads(path.read_text(encoding="utf-8"))
    except OSError, ValueError, RecursionError:
        return None
    return value if isinstance(value, dict) else None
