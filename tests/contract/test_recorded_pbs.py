"""Replies of a real Proxmox Backup Server 4.1.1, and of Proxmox VE 9.2.11 about it.

The backups are encrypted, and in the namespace ``prod``. Our token has DatastoreAudit on that namespace alone.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.errors import NotMet, SiteError
from pytest_pveha.handles.backup.backups import NOT_OWNER, WRONG_KEY, Backups
from pytest_pveha.handles.backup.pbs import AUDIT, Pbs
from pytest_pveha.inventory.storage import Backup
from pytest_pveha.observe.copies import restored
from tests.contract.test_pbs_api import Played
from tests.support.api_kit import PlayedApi
from tests.support.fake_site import fake_api, reply
from tests.unit.observe.test_copies import COPY, observer, task

RECORDED = json.loads((Path(__file__).parents[1] / "unit" / "recorded" / "pbs-4.1.1.json").read_text("utf-8"))


def data(name: str) -> Any:
    return RECORDED[name]["body"]["data"]


def server(name: str) -> Pbs:
    return Pbs(fake_api(get=reply(data(name))), "pbs", "main", "prod")


def storage(name: str) -> Backups:
    return Backups(fake_api(get=reply(data(name))), Backup(storage="pbs1"))


@pytest.fixture
def played(tmp_path: Path) -> Iterator[Played]:
    made = Played(tmp_path, space="prod")
    yield made
    made.server.port.close()


def test_the_least_rights_show_everything_but_the_usage() -> None:
    assert server("version").version() == "4.1.1"
    assert server("permissions").rights() == {AUDIT}
    assert server("status-without-right").usage() == (0, 0)


@pytest.mark.parametrize(
    ("there", "here", "states"),
    [
        ("snapshots", "content", ["ok", "ok"]),
        ("verify-failed", "content-verify-failed", ["failed", "failed"]),
        ("in-progress", "content-in-progress", []),
    ],
)
def test_server_and_cluster_list_the_same_backups(there: str, here: str, states: list[str]) -> None:
    snapshots = server(there).snapshots()
    backups = storage(here).every("pve1")
    assert [one.verification for one in snapshots] == [one.verification for one in backups] == states
    assert [(one.sid, one.taken, one.key) for one in snapshots] == [(one.sid, one.taken, one.key) for one in backups]
    assert all(one.key and one.size > 2**30 and one.verified for one in snapshots)


def test_a_container_is_known_by_its_address() -> None:
    contents = storage("ct-config").contents(storage("content").every("pve1")[0], "pve1")
    name = {"hostname": "mail"}
    nic = {"net0": "name=eth0,hwaddr=BC:24:11:00:00:01"}
    assert [contents.is_of_another(contents.settings | new) for new in (name, nic, name | nic)] == [False, True, True]


@pytest.mark.parametrize(
    ("name", "words"), [("key-replaced", [WRONG_KEY]), ("other-owner", [NOT_OWNER]), ("key-lost", [])]
)
def test_why_a_backup_cannot_be_opened_is_recognised(name: str, words: list[str]) -> None:
    assert [one for one in (WRONG_KEY, NOT_OWNER) if one in RECORDED[name]["body"]["message"]] == words


@pytest.mark.parametrize(
    ("name", "cause"),
    [
        ("vm without a chunk", "No such file"),
        ("ct without a chunk", "No such file"),
        ("live without a chunk", "Input/output error"),
        ("vm without the server", "connection reset"),
        ("ct without the server", "broken pipe"),
    ],
)
def test_a_failed_restore_names_its_cause_and_not_its_command(name: str, cause: str) -> None:
    log = tuple(RECORDED[name])
    with pytest.raises(NotMet, match=cause) as failed:
        restored(COPY).ask(observer(tasks=(task(log[-1].removeprefix("TASK ERROR: ")),), log=log))
    assert "--repository" not in str(failed.value)


@pytest.mark.parametrize(("there", "here"), [("snapshots", "content"), ("in-progress", "content-in-progress")])
def test_the_simulator_lists_the_same_fields(played: Played, there: str, here: str) -> None:
    """The real backups were made without notes."""
    world = played.gate.world
    world.pbs.snapshots[0].finished = there == "snapshots"
    snapshot = played.api.get("/admin/datastore/main/snapshots", ns="prod").value[0]
    volume = PlayedApi(world).get("/nodes/pve1/storage/pbs1/content", deadline=None).value[0]
    assert snapshot.keys() - {"comment"} == data(there)[0].keys()
    assert volume.keys() - {"notes"} == data(here)[0].keys()


@pytest.mark.parametrize("name", ["no-datastore", "no-datastore-status", "no-namespace"])
def test_the_simulator_refuses_in_the_same_words(played: Played, name: str) -> None:
    with pytest.raises(SiteError) as refused:
        played.api.get(RECORDED[name]["path"])
    assert RECORDED[name]["body"] in str(refused.value)
