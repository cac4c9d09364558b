"""``pveha answer``: list the questions that a run asks its operators, or answer one from another terminal."""

import argparse
from pathlib import Path

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.output import say
from pytest_pveha.terms.pasteable_paths import shell_word
lazy from pytest_pveha.faults.safety.runs_on_nodes import remembered
lazy from pytest_pveha.inventory import load
lazy from pytest_pveha.logbook.operator_questions import MEANINGS, OperatorInbox, login
lazy from pytest_pveha.run.read_only import visited

ANSWERED = 0
NOBODY_ASKS = 1


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "answer",
        help="answer a question that a run asks an operator",
        description=(
            "A run that needs a power cable unplugged asks an operator and waits. With RUN alone, its open "
            "questions are listed. The first answer counts. Exit code 0: answered, or listed; 1: no run waits for "
            "that answer."
        ),
    )
    parser.add_argument("asks", metavar="RUN", help="the run's id, or its folder")
    parser.add_argument("step", metavar="STEP", nargs="?", help="which question")
    parser.add_argument(
        "word",
        metavar="done|refuse",
        nargs="?",
        choices=("done", "refuse", "yes", "no"),
        default="done",
        help="the answer; yes and no mean the same; default: done",
    )
    parser.add_argument("--by", metavar="NAME", default="", help="who answers, for the record; default: the login name")
    parser.add_argument(
        "--inventory",
        metavar="FILE",
        type=Path,
        help="list the questions of another machine's run, which the nodes of this cluster remember",
    )
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """List the run's open questions, or store the answer to one where the run looks for it. Return the exit code."""
    inbox = OperatorInbox(Path(options.asks).name.rpartition("-")[2])  # a folder's name ends with the run's id
    if options.inventory is not None:
        return _elsewhere(options.inventory, inbox.run, options.step)
    if options.step is None:
        return _list(inbox.run, [f"{asked.command} done|refuse: {asked.text}" for asked in inbox.open() if asked.heard])
    question = inbox.question(options.step)
    if question is None or question.settled or not question.heard:  # ``heard``: the run still lives
        say(
            f"run {inbox.run} isn't waiting for {options.step}: it never asked, or the question is closed. Leave all "
            f"power cables plugged in, or plug them back in; to list open questions, type: pveha answer {inbox.run}"
        )
        return NOBODY_ASKS
    word = MEANINGS[options.word]
    user = options.by or login()
    said = inbox.say(options.step, word, user)
    if (said.word, said.user) != (word, user):
        say(f"{said.user} has said {said.word} before; the first answer counts")
        return NOBODY_ASKS
    say(f"{said.user} says {said.word}: {question.text}")
    return ANSWERED


def _list(run: str, lines: list[str]) -> int:
    for line in lines or [f"run {run} has no open question, or belongs to another user or machine"]:
        say(line)
    return ANSWERED if lines else NOBODY_ASKS


def _elsewhere(inventory: Path, run: str, step: str | None) -> int:
    """Print the questions of another machine's run, as the nodes remember them. Return the exit code."""
    if step is not None:
        raise UsageError("STEP can't be used with --inventory: only the machine that asked takes an answer")
    with visited(load(inventory), begin=False) as site:
        record = remembered(site).get(run)
    asked = sorted(record.asked.items()) if record is not None else []
    for name, question in asked:
        answer = (
            f"{question.said.user} said {question.said.word}" if question.said is not None else "no answer is known"
        )
        say(f"{name} ({question.who}{', over' if question.settled else ''}): {question.text} {answer}")
    if record is None or not asked:
        say(f"the nodes remember no question of run {run}")
        return NOBODY_ASKS
    host = record.about.get("host", "the machine that asked")
    say(f"answer on {host}; if it is dead, type here: pveha heal --inventory {shell_word(inventory)}")
    return ANSWERED
