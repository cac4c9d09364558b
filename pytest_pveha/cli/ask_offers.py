"""Ask the owner about the permissions that a plan offers. The default answer is no."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from pytest_pveha.cli.output import prose, say
from pytest_pveha.cli.questions import ask, confirm
from pytest_pveha.run.planning.handover import Offer
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.permissions import KEEP_RUNNING, MAY_SHUT_DOWN


class Answers:
    """The owner's answers to the plans of one command. No question is asked twice."""

    def __init__(self, given: Mapping[str, Iterable[str]]) -> None:
        self.guests = {option: list(sids) for option, sids in given.items()}
        """Option of the plan → its guests, with those of the answers."""
        self._asked: list[tuple[str, set[str]]] = []
        self._untested: set[str] = set()
        """The nodes for which the owner has declined a shutdown."""

    def ask(self, offers: Iterable[Offer]) -> bool:
        """Ask about each new offer, and return whether the plan must be made again. Raises UsageError after Ctrl-D."""
        is_changed = False
        nodes_to_replan = set[str]()
        plain_restarts: dict[str, list[Offer]] = {}
        for offer in offers:
            question = offer.option, set(offer.guests)
            if offer.node in self._untested | nodes_to_replan or question in self._asked:
                continue
            self._asked.append(question)
            if offer.plain_downtime:
                plain_restarts.setdefault(offer.plain_downtime, []).append(offer)
                continue
            excluded = _asked(offer)
            # None is a no, an empty list is a yes, and any other list has the guests that must keep running
            if excluded is None:
                if offer.option == MAY_SHUT_DOWN:
                    self._untested.add(offer.node)
                continue
            is_changed = True
            if excluded:  # the next plan tells which guests would do instead
                self.guests[KEEP_RUNNING] += excluded
                nodes_to_replan.add(offer.node)
            else:
                self.guests[offer.option] += offer.guests
        for restarts in map(_as_one, plain_restarts.values()):
            excluded = _asked(restarts)
            allowed = [sid for sid in restarts.guests if excluded is not None and sid not in excluded]
            self.guests[restarts.option] += allowed
            is_changed = is_changed or bool(allowed)
        return is_changed


def _as_one(restarts: Sequence[Offer]) -> Offer:
    """Return one offer for these restarts of equal price, from which the owner can exclude each VM."""
    first, *others = restarts
    if not others:
        return first
    guests: dict[str, str] = {}
    for offer in restarts:
        guests |= offer.guests
    named = [f"{name} ({sid})" if name and name != sid else sid for sid, name in guests.items()]
    return replace(
        first,
        guests=guests,
        obstacle=f"No restore of this run can time the boots of {listed(named, len(named))}.",
        question=f"Restart each once, cleanly, when it leaves its node? Each is down for about {first.plain_downtime}.",
        has_alternatives=True,
    )


def _asked(offer: Offer) -> list[str] | None:
    """Print the obstacle as a paragraph with its question, and return the answer as ``_excluded`` does."""
    prose(offer.obstacle)
    try:
        return _excluded(offer)
    finally:
        say()


def _excluded(offer: Offer) -> list[str] | None:
    """Ask the offer's question. Return the guests that the owner names to keep running: [] for yes, None for no."""
    if not offer.has_alternatives:
        return [] if confirm(offer.question) else None
    sids_by_word: dict[str, list[str]] = {}
    for sid, name in offer.guests.items():
        for word in {sid, name.lower()}:
            sids_by_word.setdefault(word, []).append(sid)
    question = f"{offer.question} To keep some running, type their names. [y/N]"
    while True:
        typed_words = ask(question).lower().replace(",", " ").split()
        if typed_words in ([], ["n"], ["no"]):
            return None
        if typed_words in (["y"], ["yes"]):
            return []
        if sids_by_word.keys() >= set(typed_words):  # each word is the id or the name of an offered guest
            return sorted(set[str]().union(*(sids_by_word[word] for word in typed_words)))
        question = f"Please answer y or n, or type some of {', '.join(offer.guests)}. [y/N]"
