"""On a terminal, the plan offers only a consent whose effects it has shown, and then names a step that can work."""

import os
import pty
import subprocess
import sys
from contextlib import suppress

import pytest
from ruamel.yaml import YAML

from pytest_pveha.inventory import load, node_digest
from tests.simulated.cli.commands.test_purposes import CONSENT, POWER_LOSS, SITE
from tests.support import warm_start, whole_run
from tests.support.spared_site import SPARE

NODES = {f"pve{number}": {"address": f"127.0.0.{number}", "ssh": {"known_hosts": "hosts"}} for number in (1, 2, 3)}
API = {
    "endpoints": ["127.0.0.1:8006", "127.0.0.2:8006"],
    "token_id": "pveha@pve!run",
    "token_secret": "env:UNUSED",
    "ca_file": "ca.pem",
}
REAL_SITE = {
    "site": {"name": "shop"},
    "cluster": {"name": "pveha-sim", "api": API},
    "nodes": NODES,
    "guests": [{"id": "vm:101", "tier": "gold", "probes": [{"agent": True}]}],
    "production": "all",
    "objectives": {"tiers": {"gold": {"rto": "6 min"}}},
}
"""A simulated site needs no second signature. This one is only planned with --no-connect."""


def agree_to_plan(here: whole_run.Place, *options: str) -> tuple[int, str]:
    """Answer yes on a terminal, and return the exit code and all that it has shown."""
    warm_start.install()
    keyboard, terminal = pty.openpty()
    words = [sys.executable, "-m", "pytest_pveha", "plan", SITE, POWER_LOSS, "--consent", *options]
    shown = b""
    with subprocess.Popen(
        words, stdin=terminal, stdout=terminal, stderr=terminal, env=here.environment, cwd=here.folder
    ) as plan:
        os.close(terminal)
        os.write(keyboard, b"y\nAnn\nCHG-8\npveha-sim\n")
        with suppress(OSError):  # Linux reports a closed terminal as EIO
            while output := os.read(keyboard, 4096):
                shown += output
    os.close(keyboard)
    return plan.returncode, " ".join(shown.decode().split())


@pytest.mark.slow
def test_the_second_signature_comes_before_the_run() -> None:
    approval = {"file": "plan.json.approval", "allowed_signers": "approvers"}
    with whole_run.place() as here:
        consent = CONSENT | {"approval": approval, "node_digest": node_digest(NODES)}
        YAML().dump(REAL_SITE | {"consent": consent}, here.folder / SITE)
        code, shown = agree_to_plan(here, "--no-connect")
        assert load(here.folder / SITE).model.consent.ticket == "CHG-8", shown
    assert "pveha approve plan.json" in shown.partition("written:")[2]
    assert code == 1


@pytest.mark.slow
def test_the_plan_succeeds_once_it_has_written_the_first_consent() -> None:
    with whole_run.place() as here:
        YAML().dump(REAL_SITE, here.folder / SITE)
        code, shown = agree_to_plan(here, "--no-connect")
        assert (code, load(here.folder / SITE).model.consent.ticket) == (0, "CHG-8"), shown


@pytest.mark.slow
def test_a_consent_that_grants_more_than_the_plan_shows_is_not_offered() -> None:
    with whole_run.place() as here:
        here.inventory(SPARE | {"consent": CONSENT | {"bystanders": []}}, guests=[{"id": "vm:150", "node": "pve1"}])
        _, shown = agree_to_plan(here, "--node", "pve1")
        assert load(here.folder / SITE).model.consent.ticket == CONSENT["ticket"], shown
    assert "`bystanders: all`" in shown
