"""What a plan hands over to the command ``pveha plan``, which has the terminal and asks the questions."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass


@dataclass(frozen=True, slots=True)
class Offer:
    """An obstacle, and the permission that would remove it."""

    node: str
    """The node whose turn it is about. Without that turn, a further permission for this node is of no use."""
    option: str
    """The option of ``pveha plan`` that asks for the permission."""
    guests: Mapping[str, str]
    """The guests for that option → their names."""
    obstacle: str
    question: str
    """With the price."""
    has_alternatives: bool = False
    """Whether other guests may do, so that the owner can exclude some of these."""
    saves_time: bool = False
    """Whether the run is only slow without it, and proves as much."""
    plain_downtime: str = ""
    """The price of a restart about which there is no more to say. Such restarts of equal price share a question."""


@dataclass(frozen=True, slots=True)
class Handover:
    block: str
    """The proposed consent as YAML."""
    next_step: str
    """What to do once it is written."""
    suffices: bool
    """Whether the run can begin then."""
    short_window: str | None = None
    """The warning that the run may not fit into the consent's window."""
    offers: Sequence[Offer] = ()
    kernel_change: str | None = None
    """Warns that the run will boot a new kernel, after which its results no longer count."""
    next_step_by_hand: str = ""
    """What to do if the consent isn't written."""
    plan: Sequence[str] = ()
    """The lines of the plan, which end with the consent."""
    repairs: Sequence[str] = ()
    """The lines of the list of repairs, which comes before the questions."""
    production_of_copy: str = ""
    """If the consent goes into a copy of the inventory: how that treats production."""

    def dumps(self) -> str:
        return json.dumps(asdict(self))

    @classmethod
    def loads(cls, text: str) -> Handover:
        values = json.loads(text)
        offers = [Offer(**offer) for offer in values["offers"]]
        return cls(**values | {"offers": offers, "plan": tuple(values["plan"]), "repairs": tuple(values["repairs"])})
