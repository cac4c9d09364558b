"""A plan's offer becomes an option only after a yes, and the owner can keep guests running."""

import io

import pytest

from pytest_pveha.cli import parsed
from pytest_pveha.cli.ask_offers import Answers
from pytest_pveha.cli.commands import plan
from pytest_pveha.run.planning.handover import Handover, Offer
from pytest_pveha.terms.permissions import KEEP_RUNNING, MAY_RESTART, MAY_SHUT_DOWN, OPTIONS, guest_ids

ROOM = Offer("pve1", MAY_SHUT_DOWN, {"vm:141": "Dev", "vm:151": "ci"}, "Full.", "Stop?", has_alternatives=True)
RESTART = Offer("pve1", MAY_RESTART, {"vm:101": "db"}, "No backup.", "Restart?")
CAMERA = Offer("pve2", MAY_SHUT_DOWN, {"vm:102": "camera"}, "USB.", "Stop?")


@pytest.mark.parametrize(
    ("typed", "options"),
    [
        ("y\ny\ny\n", {MAY_SHUT_DOWN: ["vm:141", "vm:151", "vm:102"], MAY_RESTART: ["vm:101"]}),
        ("\n\n", {}),
        ("n\ny\n", {MAY_SHUT_DOWN: ["vm:102"]}),
        ("dev\nn\n", {KEEP_RUNNING: ["vm:141"]}),
        ("web\nvm:151, dev\n\n", {KEEP_RUNNING: ["vm:141", "vm:151"]}),
    ],
    ids=["yes", "default", "a node without a turn needs no restart", "excluded", "unknown name"],
)
def test_answers_become_options(monkeypatch, typed, options):
    monkeypatch.setattr("sys.stdin", keyboard := io.StringIO(typed))
    answers = Answers(dict.fromkeys(OPTIONS, ()))
    assert answers.ask([ROOM, CAMERA, RESTART]) == bool(options)
    assert ({option: sids for option, sids in answers.guests.items() if sids}, keyboard.read()) == (options, "")


@pytest.mark.parametrize(
    ("typed", "allowed"),
    [("y", ["vm:1", "vm:2", "vm:3"]), ("", []), ("app2", ["vm:1", "vm:3"]), ("vm:1 app2 app3", [])],
)
def test_plain_restarts_share_a_question_and_each_can_be_declined(monkeypatch, capsys, typed, allowed):
    """A restart with a warning keeps its own question, which gets a no here."""
    plain = [Offer("pve1", MAY_RESTART, {f"vm:{n}": f"app{n}"}, "", "", plain_downtime="4 min") for n in (1, 2, 3)]
    monkeypatch.setattr("sys.stdin", io.StringIO(f"n\n{typed}\n"))
    answers = Answers(dict.fromkeys(OPTIONS, ()))
    assert (answers.ask([*plain, RESTART]), answers.ask(plain)) == (bool(allowed), False)
    assert (answers.guests[MAY_RESTART], answers.guests[KEEP_RUNNING]) == (allowed, [])
    said = capsys.readouterr().out
    assert (said.count("[y/N]"), RESTART.obstacle in said, "4 min" in said) == (2, True, True)


def test_no_question_is_asked_twice(monkeypatch):
    monkeypatch.setattr("sys.stdin", io.StringIO("n\n"))
    answers = Answers(dict.fromkeys(OPTIONS, ()))
    assert (answers.ask([RESTART]), answers.ask([RESTART])) == (False, False)


@pytest.mark.parametrize(("is_written", "last_line"), [(True, "next:    run it"), (False, "next: paste it")])
def test_the_plan_is_printed_once_after_the_questions(monkeypatch, capsys, is_written, last_line):
    def planned(options):
        lines = [f"restarts: {options.may_restart}"]
        offers = [] if options.may_restart else [RESTART]
        return 1, Handover("", "run it", suffices=True, offers=offers, next_step_by_hand="paste it", plan=lines)

    monkeypatch.setattr(plan, "_plan_and_propose", planned)
    monkeypatch.setattr(plan, "_is_at_a_terminal", lambda: True)
    monkeypatch.setattr("pytest_pveha.cli.commands.plan.offer", lambda *_: is_written)
    monkeypatch.setattr("sys.stdin", io.StringIO("y\n"))
    assert plan.run(parsed(["plan", "site.yml", "--consent"])) == (0 if is_written else 1)
    said = capsys.readouterr().out
    assert (said.count("restarts:"), said.splitlines()[-1]) == (1, last_line)
    assert said.index(RESTART.question) < said.index("restarts: ['vm:101']")


def test_the_repairs_come_before_the_questions_and_again_only_if_they_change(monkeypatch, capsys):
    def planned(options):
        offers = [] if options.may_restart else [RESTART]
        return 1, Handover("", "run it", suffices=True, offers=offers, repairs=("1. Eject it.",))

    monkeypatch.setattr(plan, "_plan_and_propose", planned)
    monkeypatch.setattr(plan, "_is_at_a_terminal", lambda: True)
    monkeypatch.setattr("pytest_pveha.cli.commands.plan.offer", lambda *_: True)
    monkeypatch.setattr("sys.stdin", io.StringIO("y\n"))
    plan.run(parsed(["plan", "site.yml", "--consent"]))
    before, _, after = capsys.readouterr().out.partition(RESTART.question)
    assert ("Eject it" in before, "Eject it" in after) == (True, False)


def test_offers_survive_their_handover():
    handover = Handover("consent:", "run", suffices=True, offers=[ROOM, RESTART])
    assert Handover.loads(handover.dumps()) == handover


@pytest.mark.parametrize("text", ["", "101", "vm:101,", "db", "vm:101 ct:102"])
def test_an_option_takes_only_ids(text):
    with pytest.raises(ValueError, match="ids of guests"):
        guest_ids(text)
