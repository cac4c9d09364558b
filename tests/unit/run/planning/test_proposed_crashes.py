"""A proposed consent says whether production crashes, and asks after the first loss only if it does."""

from pathlib import Path

import pytest

from pytest_pveha.inventory import load
from tests.support.inventory_texts import CONSENT, REAL
from tests.unit.run.planning.test_nights import propose

CRASH = "production: all\n"


@pytest.mark.parametrize(
    ("lines", "production", "after_first_loss"),
    [
        ("", "spare", None),
        (f"{CONSENT}  after_first_loss: continue\n", "spare", None),
        (f"{CONSENT}  after_first_loss: ask\n", "spare", "ask"),
        (CRASH, "all", "ask"),
        (f"{CRASH}{CONSENT}  after_first_loss: continue\n", "all", "continue"),
    ],
    ids=["default", "needless key", "the owner's question", "crash", "crash that nobody watches"],
)
def test_it_names_the_mode_and_the_question(lines: str, production: str, after_first_loss: str | None) -> None:
    proposed = propose(load(Path("site.yml"), (REAL + lines).encode()), hours=1)
    assert (proposed.production, proposed.after_first_loss) == (production, after_first_loss)
