"""Steps of a fault that an operator does by hand, and that no machine can undo.

This user's state directory (``record.operator_questions``) and the nodes keep each question, so that ``pveha heal``
knows on any machine whether an operator may still act on it.
"""

from collections.abc import Callable

from pytest_pveha.base.errors import CantTell, NotMet
from pytest_pveha.handles.rack_operator import RackOperator
from pytest_pveha.observe.answer import Answer, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.refusals import NO_OPERATOR, refusal


def until_done(
    observer: Observer, step: str, operator: RackOperator, deed: str, seen: Callable[[Observer], Answer]
) -> None:
    """Wait until the operator says that the step is done, or ``seen`` says so.

    Args:
        step: the name of the question.
        deed: what the operator was asked to do, such as "pull the cord of pve1".

    Raises:
        PreflightRefused: the operator refuses, or neither acts nor answers in time.
    """

    def done(observer: Observer) -> Answer:
        answer = observer.questions.said(step)
        if answer is not None and answer.word == "refuse":
            raise refusal(NO_OPERATOR, f"{answer.user} refuses to {deed}")
        if answer is not None:
            return yes(f"{answer.user} says that it is done")
        return seen(observer)

    try:
        wait_until(Condition(f"{operator.who} is to {deed}", done), operator.answer_within, observer)
    except (NotMet, CantTell) as error:
        raise refusal(
            NO_OPERATOR,
            f"{operator} was asked to {deed}, and neither did it nor answered in {operator.answer_within:g} s: "
            f"{error.last_seen}",
        ) from None


def owed(observer: Observer, step: str) -> bool:
    """Whether the operator may still do that step: they were asked, didn't refuse, and weren't seen to do it."""
    if not observer.questions.asked(step):
        return False
    answer = observer.questions.said(step)
    return answer is None or answer.word != "refuse"
