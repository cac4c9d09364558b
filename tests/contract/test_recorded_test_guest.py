"""A test guest as Proxmox VE 9.2 showed it: the layout foretells it, and the simulator plays it."""

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.staging.provision.creation import create
from pytest_pveha.staging.provision.layout import OwnGuest
from pytest_pveha.staging.provision.ownership import has_mark, volumes_at
from tests.support.fake_site import fake_node
from tests.support.provision_kit import RUN, Played

REAL = json.loads((Path(__file__).parents[1] / "simulated" / "sim" / "recorded" / "test-guest-9.2.json").read_text())
GUEST = OwnGuest.from_json(REAL["guest"])
GENERATED = ("description", "digest", "meta", "smbios1", "vmgenid")


def plain(config: Mapping[str, str]) -> dict[str, str]:
    """Return it without generated ids, and without the folder and ending of its disk's file."""
    varying = r"=BC:24:11[:0-9A-F]+|9101/|\.raw|\.qcow2"
    return {key: re.sub(varying, "", text) for key, text in config.items() if key not in GENERATED}


def test_configuration_is_foretold_and_played() -> None:
    played = Played()
    create(played.observer, [GUEST], RUN)
    simulated = played.site.copies.settings(GUEST.sid, GUEST.node)
    assert simulated.keys() == REAL["config"].keys()
    assert plain(simulated) == plain(REAL["config"]) == GUEST.config
    assert GUEST.is_marked(REAL["config"], RUN)


def test_backup_is_known_by_the_mark_of_its_run() -> None:
    node = fake_node("pve1", command=lambda *words: REAL[words[1]])
    site = replace(Played().site, nodes=Nodes([node]))
    (backup,) = volumes_at(site, "backup", "pve1")
    assert (backup.owner, backup.is_backup) == (9101, True)
    assert [has_mark(site, backup, GUEST.mark(run)) for run in (RUN, RUN[:-1])] == [True, False]
