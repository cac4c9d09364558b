"""A plan reads the site once, and a further guest adds only work about that guest. `make bench` has the largest site.

This file is also the plugin that counts.
"""

import json
import os
import re
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.handles.json_reply import JsonObject
from pytest_pveha.handles.wire.pve_api import PveApi
from pytest_pveha.handles.wire.ssh import Ssh
from tests.support import whole_run
from tests.support.ordinary_site import site_to_accept
from tests.support.warm_start import IN_PROCESS, run

FEW = 6
MORE = 12
PER_GUEST = 7
"""API requests and SSH commands that a guest with a restore may add."""
UNITS_OF_A_CONTAINER = 2
"""Commands that read the units of the one added container, which the run would restart."""
LISTS_OF_GUESTS = (
    "GET /cluster/resources [4]",
    "GET /cluster/ha/resources [4]",
    "GET /cluster/ha/status/manager_status",
)
"""A place in each reply that grows with the site."""
STORAGES = "GET /storage [0]"
"""A place in a reply that each guest's restore needs."""


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    sent = Counter[str]()
    parsed = Counter[str]()
    send = PveApi._exchange
    command = Ssh._send
    parse = JsonObject.__init__

    def counted_send(api: PveApi, line: Any, method: str, path: str, *words: Any, **named: Any) -> Any:
        sent[f"{method} {path}"] += 1
        return send(api, line, method, path, *words, **named)

    def counted_command(ssh: Ssh, *words: Any, **named: Any) -> Any:
        sent["SSH"] += 1
        return command(ssh, *words, **named)

    def counted_parse(row: JsonObject, where: str, values: Any) -> None:
        parsed[where] += 1
        parse(row, where, values)

    patch = pytest.MonkeyPatch()
    patch.setattr(PveApi, "_exchange", counted_send)
    patch.setattr(Ssh, "_send", counted_command)
    patch.setattr(JsonObject, "__init__", counted_parse)
    early_config.add_cleanup(lambda: Path(os.environ["COUNTS"]).write_text(json.dumps([sent, parsed])))


def counts_of_a_plan(guests: int) -> tuple[Counter[str], Counter[str]]:
    """Return how often each request was sent, and how often each object in a reply was parsed."""
    with whole_run.place() as here:
        inventory = here.folder / "site.yml"
        counts = here.folder / "counts.json"
        inventory.write_text(json.dumps(site_to_accept(3, guests)))
        counting = {"COUNTS": str(counts), "PYTEST_ADDOPTS": "-p tests.simulated.run.test_growth_of_a_plan"}
        words = ["plan", inventory.name, "--preset", "acceptance", "--consent", "-v"]
        done = run("pytest_pveha", words, env=here.environment | IN_PROCESS | counting, cwd=here.folder)
        assert done.returncode == 0, done.output
        assert f"test_restored_beside_itself[vm:{100 + guests}]" in done.output
        sent, parsed = json.loads(counts.read_text())
    return Counter(sent), Counter(parsed)


@pytest.mark.slow
def test_a_further_guest_adds_only_work_about_itself() -> None:
    (few_sent, few_parsed), (sent, parsed) = counts_of_a_plan(FEW), counts_of_a_plan(MORE)
    added = MORE - FEW

    about_a_guest = {
        request: count for request, count in sent.items() if re.match(r"(GET|POST) .*/(qemu|lxc)/1\d\d/", request)
    }
    assert {request for request, count in about_a_guest.items() if count > 1} == set()
    assert about_a_guest
    assert sent.total() - few_sent.total() <= PER_GUEST * added + UNITS_OF_A_CONTAINER, sent - few_sent
    for place in LISTS_OF_GUESTS:
        assert 0 < parsed[place] < few_parsed[place] + added, place
    assert 0 < parsed[STORAGES] < few_parsed[STORAGES] + added
