"""Which guests must not crash after one has lost acknowledged writes."""

from pathlib import Path

import pytest

from pytest_pveha.base.errors import Unreachable
from pytest_pveha.run.planning.targets import sharing_a_storage
from tests.support.moves_kit import Moving, guest


def test_lost_writes_concern_all_guests_that_may_be_on_that_storage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Moving(tmp_path, guest(110), guest(120, "pve2"), guest(130, storage="local-lvm")).site
    assert sorted(sharing_a_storage(site, "vm:110")) == ["vm:110", "vm:120"]
    hardware = site.cluster.hardware

    def without_130(sid: str, node: str) -> object:
        if sid == "vm:130":
            raise Unreachable("no reply")
        return hardware(sid, node)

    monkeypatch.setattr(site.cluster, "hardware", without_130)
    assert sorted(sharing_a_storage(site, "vm:110")) == ["vm:110", "vm:120", "vm:130"]
    assert sharing_a_storage(site, "vm:130") == sharing_a_storage(site, "vm:999") == []
