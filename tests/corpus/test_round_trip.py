"""The models of journal lines lose nothing of what earlier and present versions have written."""

import pytest

from pytest_pveha.logbook.journal import canonical_json
from pytest_pveha.logbook.kinds import KINDS
from tests.corpus.journals import cases, journal


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name in cases() if not name.startswith("defects/")])
def test_every_line_is_read_and_written_with_the_same_bytes(name: str) -> None:
    """Apart from ``by``, which a healer's journal adds itself. A field that no model has fails here."""
    for line in journal(name):
        data = {key: value for key, value in line.data.items() if key != "by"}
        read = KINDS[line.kind].intact(data)
        assert read is not None, line
        assert read.is_sound, line
        assert canonical_json(read.to_json()) == canonical_json(data), line
