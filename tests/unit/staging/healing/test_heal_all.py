"""Healing takes over from dead runs only."""

import os
import socket
import subprocess
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base import linux
from pytest_pveha.base.errors import HealFailed, SiteBusy
from pytest_pveha.faults.safety.runs_on_nodes import RunOnNodes
from pytest_pveha.handles.cluster.cluster_lease import LeaseHolder
from pytest_pveha.staging.healing import heal_all
from tests.support.fake_site import fake_site

HERE = Path("/nowhere/20260102T030405Z-0a0a0a0a")
"""The folder of a dead run that this machine knows of."""


class Place:
    """A site as healing asks it: what its nodes remember, and who holds its lease."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.kept: dict[str, RunOnNodes] = {}
        self.holder: LeaseHolder | None = None
        self.healed: list[str] = []
        monkeypatch.setattr(heal_all, "remembered", lambda site: self.kept)
        monkeypatch.setattr(heal_all, "lease_holder", lambda *where: self.holder)
        monkeypatch.setattr(heal_all, "seconds_left", lambda *whose: 900)
        monkeypatch.setattr(heal_all, "_sweep", lambda site, tell: None)
        monkeypatch.setattr(
            heal_all, "_heal_run", lambda declared, site, runs, path, **how: self.healed.append(path.name)
        )

    def heal(self, *left: Path) -> int:
        anything: Any = None
        return heal_all._heal(anything, fake_site(), anything, [*left], anything, by="", tell=print, elsewhere=True)


def test_nothing_is_healed_under_a_run_that_lives_elsewhere(monkeypatch: pytest.MonkeyPatch) -> None:
    """Between two of its faults the nodes remember nothing of it; its lease says that it is there."""
    place = Place(monkeypatch)
    place.holder = LeaseHolder("0b0b0b0b", "another.example", 1, 0)
    with pytest.raises(SiteBusy, match=r"run 0b0b0b0b .* has this cluster for 900 s more"):
        place.heal(HERE)
    place.kept = {"0c0c0c0c": RunOnNodes("0c0c0c0c", {}, {})}
    with pytest.raises(SiteBusy):
        place.heal()
    assert place.healed == []
    place.kept = {}
    assert place.heal() == 0  # there is nothing to heal, and nobody is disturbed


def test_a_dead_run_is_healed_though_it_has_the_lease(monkeypatch: pytest.MonkeyPatch) -> None:
    """It is the one that this machine knows of; or whoever had the cluster was a process here, and has ended."""
    monkeypatch.setattr(heal_all, "break_lease", lambda *where: None)
    place = Place(monkeypatch)
    place.holder = LeaseHolder("0a0a0a0a", "another.example", 1, 0)
    assert place.heal(HERE) == 1
    place.holder = LeaseHolder("0b0b0b0b", socket.gethostname(), 0, 0)
    monkeypatch.setattr(linux, "is_running", lambda pid: False)
    assert place.heal(HERE) == 1


def test_a_killed_run_is_dead_before_its_parent_has_reaped_it(monkeypatch: pytest.MonkeyPatch) -> None:
    Place(monkeypatch)
    site = fake_site(simulated=True)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as run:
        holder = LeaseHolder("0b0b0b0b", socket.gethostname(), run.pid, 0)
        assert heal_all.may_live(site, holder) == 900
        run.kill()
        os.waitid(os.P_PID, run.pid, os.WEXITED | os.WNOWAIT)
        assert heal_all.may_live(site, holder) == 0


@pytest.mark.parametrize(("run", "is_released"), [("0a0a0a0a", True), ("0b0b0b0b", False)])
def test_a_heal_that_fails_releases_only_the_lease_of_its_dead_run(
    monkeypatch: pytest.MonkeyPatch, run: str, is_released: bool
) -> None:
    """The dead run may have had another host name, as in a container. The other run has begun during the heal."""
    place = Place(monkeypatch)
    released = []

    def fail(*_: object, **how: object) -> None:
        place.holder = LeaseHolder(run, "another.example", 1, 0)
        raise HealFailed("a guest is on a newer node")

    monkeypatch.setattr(heal_all, "_heal_run", fail)
    monkeypatch.setattr(heal_all, "break_lease", lambda *where: released.append(place.holder))
    with pytest.raises(HealFailed):
        place.heal(HERE)
    assert bool(released) == is_released
