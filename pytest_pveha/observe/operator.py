"""Ask the operator for what no machine can do, and wait for the answer."""

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, StopAsked
from pytest_pveha.handles.rack_operator import RackOperator
from pytest_pveha.observe.answer import Answer, cant_tell, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.refusals import NO_OPERATOR, refusal

NOBODY = RackOperator("the operator", "", 900.0)
"""The operator of a node for which the inventory names none."""

LOOK = 5 * SECOND
"""Nanoseconds between two looks at the site during the wait."""


def ask_operator(
    observer: Observer, step: str, text: str, operator: RackOperator = NOBODY, within: float | None = None
) -> None:
    """Return when the operator has said that the step is done. The site is watched meanwhile.

    Raises:
        PreflightRefused: the operator refuses, or gave no answer in time.
        StopAsked: the run is to end.
    """
    questions = observer.questions
    seconds = operator.answer_within if within is None else within
    questions.put(step, text, operator, seconds, waits=True)
    question = text.splitlines()[-1] if text.endswith("?") else text  # the part that messages quote
    looked = observer.site.clock.now().mono

    def answered(observer: Observer) -> Answer:
        nonlocal looked
        if (now := observer.site.clock.now().mono) - looked >= LOOK:
            looked = now
            observer.look()
        if (why := questions.contact.stop_asked()) is not None:
            raise StopAsked(why)
        reply = questions.said(step)
        if reply is None:
            return cant_tell("no answer yet")
        if reply.word == "refuse":
            raise refusal(NO_OPERATOR, f"{reply.user} refuses ({step}: {question})")
        return yes(f"{reply.user} says {reply.word}")

    try:
        wait_until(Condition(f"{operator.who} answers to {step}", answered), seconds, observer)
    except CantTell:
        raise refusal(
            NO_OPERATOR,
            f"{operator} gave no answer in {seconds:g} s ({step}: {question}); answer on the terminal, or with "
            f"`pveha answer RUN {step}` in another one of the same user on this machine",
        ) from None
    finally:
        questions.drop(step)
