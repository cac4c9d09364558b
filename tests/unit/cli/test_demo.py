"""What ``pveha demo`` refuses, and what it leaves. CI plays the whole demo."""

import os
from argparse import Namespace
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import SiteError, UsageError
from pytest_pveha.cli import demo_inventory, parsed
from pytest_pveha.cli.commands import demo, init, sim
from pytest_pveha.hooks.head_start import await_turn
from pytest_pveha.inventory import load
from pytest_pveha.terms.head_start import HEAD_START
from tests.support.inventory_texts import REAL

CLUSTER = Path(__file__).parents[3] / "inventories" / "sim-demo.yml"
EVIDENCE = "evidence: {signing_key: file:demo.key, signer: me@example.org}\n"


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(demo_inventory, "_running", lambda cluster, inventory: nullcontext())
    monkeypatch.setattr(sim, "init_arguments", lambda site: ["https://192.0.2.11"])


def write_as_init(options: Namespace) -> None:
    options.output.write_text(REAL + EVIDENCE)
    options.output.with_suffix(".found.yml").write_text("simulator: {version: '9.1.9', guests: [{id: 'vm:101'}]}\n")


def test_the_inventory_is_that_of_init_on_the_simulator(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(init, "run", write_as_init)
    shown: list[str] = []
    demo_inventory.describe(CLUSTER, demo.INVENTORY, shown.append)
    inventory = load(demo.INVENTORY)
    assert shown == ["pveha init https://192.0.2.11 --output pveha-demo.yml"]
    assert (inventory.simulated, inventory.name, inventory.model.cluster.api) == (True, "small", None)
    assert inventory.model.evidence.signer == "me@example.org"
    assert inventory.model.simulator.guests[0].services[0].needs == ("vm:102",)
    assert "defects: []" in demo.INVENTORY.read_text()
    assert list(Path().iterdir()) == [demo.INVENTORY]


def test_an_init_that_fails_leaves_no_inventory(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(options: Namespace) -> None:
        write_as_init(options)
        raise SiteError("gone")

    monkeypatch.setattr(init, "run", fail)
    with pytest.raises(SiteError):
        demo_inventory.describe(CLUSTER, demo.INVENTORY, print)
    assert list(Path().iterdir()) == []


def test_the_demo_writes_no_consent_for_a_real_site() -> None:
    demo.INVENTORY.write_text(REAL)
    with pytest.raises(UsageError, match="no simulator block"):
        demo.run(parsed(["demo"]))
    assert demo.INVENTORY.read_text() == REAL


@pytest.mark.parametrize("other", ["--night", "-kpower"])
def test_quick_takes_no_other_selection(other: str) -> None:
    with pytest.raises(UsageError, match="--quick"):
        demo.run(parsed(["demo", "--quick", other]))


@pytest.mark.parametrize(("said", "goes_on"), [(b".", True), (b"", False)])
def test_an_early_pytest_goes_on_only_if_it_is_told(
    monkeypatch: pytest.MonkeyPatch, said: bytes, goes_on: bool
) -> None:
    """A demo that is killed closes the pipe. Then no test may begin."""
    theirs, ours = os.pipe()
    os.write(ours, said)
    os.close(ours)
    monkeypatch.setenv(HEAD_START, str(theirs))
    with nullcontext() if goes_on else pytest.raises(pytest.exit.Exception):
        await_turn(SimpleNamespace(stash={}))
    assert HEAD_START not in os.environ
