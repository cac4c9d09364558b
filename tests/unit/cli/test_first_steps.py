"""What `init` writes is enough for a proof, and what `simulate` advises is granted."""

from types import SimpleNamespace

import pytest

from pytest_pveha.cli.commands.simulate import _first_command
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.guest_blocks import as_rules

PAGE = [{"http": {"url": "http://192.0.2.7/"}}, {"agent": True}]


def test_only_a_container_that_we_reach_keeps_its_probes():
    probes = {"vm:101": PAGE, "ct:102": PAGE, "ct:103": [{"agent": True}]}
    draft = Draft({"guests": {sid: {"tier": "gold", "probes": found} for sid, found in probes.items()}})
    draft.put("guests", "ct:102", "name", value="wiki")
    as_rules(draft, keep_list=False)
    assert draft.get("guests") == {"ct:102": {"found_as": "wiki", "probes": PAGE}}


@pytest.mark.parametrize(
    ("purpose", "scope", "command"),
    [
        ("quick", None, "pveha run copy.yml --preset quick"),
        ("night", "one-per-role", "pveha run copy.yml --pveha-scope one-per-role"),
        ("update", None, "pveha update copy.yml --plan"),
    ],
)
def test_a_rehearsal_keeps_to_the_consent(purpose, scope, command):
    assert _first_command("copy.yml", SimpleNamespace(purpose=purpose, scope=scope)) == command
