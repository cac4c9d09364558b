"""Storages are listed seldom, because a large one takes long. No deletion depends on an old list."""

import pytest

from pytest_pveha.base.errors import PreflightRefused, SiteError
from pytest_pveha.sim.world.pbs import BackupSnapshot
from pytest_pveha.staging.provision import ownership
from pytest_pveha.staging.provision.batches import Batch
from pytest_pveha.staging.provision.creation import announce, create
from pytest_pveha.staging.provision.ownership import TRUSTED
from pytest_pveha.staging.provision.removal import remove
from tests.support.provision_kit import RUN, Played
from tests.support.servers_kit import told


@pytest.fixture
def played() -> Played:
    return Played(backup={"storage": "pbs1"})


def listed(played: Played) -> list[str]:
    """Return the storages that were listed since the last call."""
    storages = [command.split()[-1] for command in played.commands if command.startswith("pvesm list")]
    played.commands.clear()
    return storages


def test_numbers_that_were_just_free_are_looked_up_only_where_their_disks_will_be(played: Played) -> None:
    guests = played.lay_out()
    assert {"shared", "local-lvm", "pbs1"} <= set(listed(played))
    announce(played.observer, guests)
    assert listed(played) == ["shared"]


def test_a_new_disk_of_somebody_else_is_seen_at_once_where_we_would_delete(played: Played) -> None:
    guests = played.lay_out()
    played.world.restores.allocate("shared", played.world.nodes["pve1"], 9100, 1 << 30)
    with pytest.raises(PreflightRefused, match="9100"):
        announce(played.observer, guests)


def test_using_a_number_does_not_prolong_the_trust_in_it(played: Played) -> None:
    guests = played.lay_out()
    played.site.clock.sleep(TRUSTED - 1)
    announce(played.observer, guests)
    played.world.pbs.snapshots.append(BackupSnapshot("vm", 9100, 1, {}, 9))
    played.site.clock.sleep(2)
    with pytest.raises(PreflightRefused, match="9100"):
        announce(played.observer, guests)


def test_the_last_backup_of_a_guest_that_was_just_removed_keeps_its_number_taken(played: Played) -> None:
    told(played.gate, "qm create 9100")
    assert [guest.number for guest in played.lay_out("pve1")] == ["9101"]
    played.world.pbs.snapshots.append(BackupSnapshot("vm", 9100, 1, {}, 9))
    told(played.gate, "qm destroy 9100")
    assert 9100 not in played.world.guests
    assert [guest.number for guest in played.lay_out("pve1")] == ["9101"]


def test_no_number_is_trusted_while_a_storage_gives_no_list(played: Played, monkeypatch: pytest.MonkeyPatch) -> None:
    owners = ownership.owners

    def without_backups(node, storage, deadline):
        if storage == "pbs1":
            raise SiteError("the backup server doesn't respond")
        return owners(node, storage, deadline)

    played.world.pbs.snapshots.append(BackupSnapshot("vm", 9100, 1, {}, 9))
    with monkeypatch.context() as patch:
        patch.setattr(ownership, "owners", without_backups)
        guests = played.lay_out()
    with pytest.raises(PreflightRefused, match="9100"):
        announce(played.observer, guests)


def test_guests_that_are_removed_together_share_a_list(played: Played) -> None:
    """The second list shows what is left afterwards."""
    guests = played.lay_out()
    create(played.observer, guests, RUN)
    listed(played)
    assert remove(played.observer, guests, RUN) == []
    assert (len(guests), listed(played).count("shared")) == (3, 2)


def test_only_a_new_list_has_a_disk_deleted(played: Played, monkeypatch: pytest.MonkeyPatch) -> None:
    """The list that was made for the first guest shows a disk of the second one that is gone by its turn."""
    guests = played.lay_out()
    owners = ownership.owners
    create(played.observer, guests, RUN)
    gone = [{"shared:vm-9101-cloudinit": 9101}]
    monkeypatch.setattr(ownership, "owners", lambda *words: owners(*words) | (gone.pop() if gone else {}))
    started = []
    start = Batch.start

    def noting(batch, site, commands):
        started.extend(commands)
        return start(batch, site, commands)

    monkeypatch.setattr(Batch, "start", noting)
    assert remove(played.observer, guests, RUN) == []
    assert not gone
    assert [command for command in started if command[0] == "pvesm"] == []
