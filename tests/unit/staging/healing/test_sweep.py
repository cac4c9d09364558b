"""Healing clears away what a killed run wrote in canaries, and nowhere else."""

from pytest_pveha.base.errors import Unreachable
from pytest_pveha.handles.guests.agent import Inside, ProgramResult
from pytest_pveha.staging.healing.heal_all import _sweep
from tests.support.fake_site import NOW, fake, fake_site, guest, rows

TOLD = "00000000-0000-0000-0000-000000000000:1 5.00 0 gone\n"


def test_each_canary_is_cleared_and_who_does_not_answer_is_told() -> None:
    """Every run's folder goes from each canary; a guest that is no canary is not asked, one that is silent is named."""
    asked: list[tuple[str, str, tuple[str, ...]]] = []
    told: list[str] = []

    def inside(sid: str, node: str) -> Inside:
        def run(*words: str) -> ProgramResult:
            asked.append((sid, node, words[3:]))
            return ProgramResult(0, TOLD, "", NOW, NOW)

        return fake(Inside, sid=sid, node=node, run=Unreachable("pve2 does not answer") if sid == "vm:102" else run)

    guests = [guest(f"vm:{number}", canary=number != 103, canary_folder="/srv") for number in (101, 102, 103, 104)]
    cluster = dict(guests=rows("vm:101", "vm:102", "vm:103", node="pve1"))
    _sweep(fake_site(guests=guests, cluster=cluster, inside=inside), told.append)
    assert asked == [("vm:101", "pve1", ("stop", "/srv", "pveha-ledger-all"))]
    assert [line.partition("vm:")[2].split()[0] for line in told] == ["102", "104"]
    assert "pve2 does not answer" in told[0]
