"""A site isn't ready if no node can be emptied, no copy restored, or the token expires during the run."""

from pathlib import Path

import pytest

from pytest_pveha.run.planning.free_capacity import ask_copies, ask_evacuations, memory_beside
from pytest_pveha.run.planning.rights import ask_rights
from tests.support.moves_kit import GIB, Moving, guest

NODES = ("pve1", "pve2", "pve3")


def obstacles(site: Moving) -> list[str]:
    return [answer.finding.code for answer in ask_evacuations(site.inventory(), site.site, ()) if answer.finding]


@pytest.mark.parametrize(("last", "codes"), [(44, ["no-room-to-evacuate"] * 3), (16, [])])
def test_one_node_must_have_a_place_for_its_guests(tmp_path: Path, last: int, codes: list[str]) -> None:
    sizes = zip(NODES, (44, 44, last), strict=True)
    guests = [guest(110 + number, node, memory_bytes=size * GIB) for number, (node, size) in enumerate(sizes)]
    assert obstacles(Moving(tmp_path, *guests)) == codes


def test_containers_that_the_consent_lacks_protect_their_nodes(tmp_path: Path) -> None:
    site = Moving(tmp_path, *(guest(110 + number, node, kind="ct") for number, node in enumerate(NODES)))
    assert obstacles(site) == []
    site.consent()
    assert obstacles(site) == ["clean-stops-not-granted"] * 3
    site.consent(clean_stops=["ct:112"])
    assert obstacles(site) == []
    site.consent(faults=["restore"])
    assert obstacles(site) == []


@pytest.mark.parametrize(("percent", "active", "verdicts"), [(80, True, []), (86, True, ["no"]), (0, False, ["no"])])
def test_copies_need_an_active_storage_with_room(
    tmp_path: Path, percent: int, active: bool, verdicts: list[str]
) -> None:
    site = Moving(tmp_path)
    site.replace("storage_used", lambda used, storage, node, total: total * percent // 100)
    site.replace("storage_active", lambda there, storage, node: active)
    assert [answer.verdict for answer in ask_copies(site.inventory(), site.site)] == verdicts
    site.consent()
    assert list(ask_copies(site.inventory(), site.site)) == []


def test_a_copy_gets_only_the_memory_that_test_guests_leave(tmp_path: Path) -> None:
    site = Moving(tmp_path)
    (own,) = site.lay_out("pve2")
    free = memory_beside(site.site, ())
    assert memory_beside(site.site, [own]) == free | {"pve2": free["pve2"] - own.memory}


def test_a_token_that_expires_tonight_blocks_all_tests(tmp_path: Path) -> None:
    site = Moving(tmp_path)
    site.consent()
    site.replace("token_expires", lambda never: round(site.world.utc()) + 7200)
    answer = next(ask_rights(site.inventory(), site.observer))
    assert (answer.verdict, answer.blocks) == ("no", True)
    assert answer.finding is not None
    assert answer.finding.code == "token-expires"
