"""The load runs only with consent and enough room, and removes no image but its own."""

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from pydantic import ValidationError

from pytest_pveha.base.errors import UsageError
from pytest_pveha.faults.ceph_load import LoadTerms, NoLoad, pool_for
from pytest_pveha.faults.verbs import Faults
from pytest_pveha.handles.ceph import maps
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.handles.ceph.scratch_image import ScratchImage
from pytest_pveha.handles.json_reply import an_object, some_rows
from pytest_pveha.inventory.storage import Ceph, CephLoad
from pytest_pveha.observe.ceph_facts.ceph_prediction import CephMap, host_rebuild, without

GIB = 2**30
WHOLE = json.loads((Path(__file__).parents[1] / "recorded" / "ceph-16.2.15.json").read_text("utf-8"))["whole"]


def recorded(used: float = 0.1, **pool: Any) -> CephMap:
    """Three hosts with two OSDs of 100 GiB each, which are so full."""
    osd_map = maps.osd_map_of(an_object(WHOLE["osd dump"], ""))
    pools = {number: replace(row, for_rbd=row.name == "vmdata", **pool) for number, row in osd_map.pools.items()}
    return CephMap(
        replace(osd_map, pools=pools),
        maps.places_of(an_object(WHOLE["osd tree"], "")),
        maps.rules_of(some_rows(WHOLE["osd crush rule dump"], "")),
        maps.pgs_of(some_rows(WHOLE["pg dump pgs_brief"]["pg_stats"], "")),
        dict.fromkeys(osd_map.osds, maps.OsdUsage(100 * GIB, round(used * 100 * GIB))),
        {number: round(used * 200 * GIB) * row.for_rbd for number, row in pools.items()},
    )


def test_the_load_goes_to_the_rbd_pool() -> None:
    assert pool_for(recorded(), 0, Ceph()) == "vmdata"


@pytest.mark.parametrize(
    ("ceph", "settings", "why"),
    [
        (recorded(0.43), Ceph(), "nearly full at 85%"),
        (recorded(0.36), Ceph(load=CephLoad.model_validate({"size": "16 GiB"})), "nearly full"),
        (recorded(quota_bytes=24 * GIB), Ceph(), "quota"),
        (recorded(quota_objects=10**6), Ceph(), "quota"),
        (recorded(erasure=True), Ceph(), "no replicated RBD pool"),
        (recorded(), Ceph(load=CephLoad(pool="typo")), "named typo"),
        (recorded(), Ceph(pools=("other",)), "named other"),
        (recorded(size=4), Ceph(), "nothing that it could rebuild"),
    ],
)
def test_no_load_without_room_or_a_pool(ceph: CephMap, settings: Ceph, why: str) -> None:
    with pytest.raises(NoLoad, match=why):
        pool_for(ceph, 0, settings)


@pytest.mark.parametrize(
    ("faults", "simulator", "granted"),
    [(("storage",), None, False), (("storage", "load"), None, True), (None, None, False), (None, object(), True)],
)
def test_only_a_consent_that_names_it_grants_it(faults: Any, simulator: object, granted: bool) -> None:
    inventory = SimpleNamespace(consent=faults and SimpleNamespace(faults=faults), simulator=simulator, ceph=Ceph())
    assert LoadTerms.of(cast("Any", inventory)).granted is granted


@pytest.mark.parametrize(
    ("terms", "remedy"),
    [(LoadTerms(Ceph(), False), "consent.faults"), (LoadTerms(Ceph(load=CephLoad(enabled=False)), True), "enabled")],
)
def test_without_the_load_the_site_is_not_even_asked(terms: LoadTerms, remedy: str) -> None:
    lines: list[Any] = []
    observer = SimpleNamespace(write=lambda kind, data: lines.append(data), tell=lambda *_: None)
    with Faults(cast("Any", SimpleNamespace(observer=observer))).ceph_load(OsdDaemon(0, "pve1"), terms):
        (line,) = lines
    assert remedy in line["why_not"]


@pytest.mark.parametrize("name", ["vm-100-disk-0", "pveha-0a1b2c3d-ceph-load-1/../vm-100-disk-0", "pveha-x", ""])
def test_a_damaged_plan_cannot_name_another_image(name: str) -> None:
    with pytest.raises(UsageError, match="left alone"):
        ScratchImage("vmdata", name, "/var/lib/pveha/0a1b2c3d/ceph-load-1")


@pytest.mark.parametrize(
    "keys",
    [{"size": "17 GiB"}, {"size": "1 MiB"}, {"block_size": "8 MiB"}, {"rate": 0}, {"depth": 65}, {"before": "1 s"}],
)
def test_the_load_is_bounded(keys: dict[str, Any]) -> None:
    with pytest.raises(ValidationError):
        CephLoad.model_validate(keys)


def test_three_hosts_rebuild_a_host_only_onto_its_replacement() -> None:
    host = host_rebuild(recorded())
    assert (host.by_itself, host.receivers, host.rebuild_bytes) == (False, 2, 20 * GIB)
    assert without(recorded(), {0}).rebuild_bytes < host.rebuild_bytes
