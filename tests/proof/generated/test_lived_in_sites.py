"""A lived-in site gets a signable record from ``init``, the plan's offers, one run and at most one ``--accept``.

If it can't, its plan says so. Either way the record's gaps are the announced ones, and the guests whose boot was
measured as slow or lacked a service.
SEEDS=N or SEEDS=FIRST-LAST names the sites. With PROOF_TABLES=FOLDER, each site adds a row to
FOLDER/lived-in.jsonl. KEEP_SITES=FOLDER keeps the files of every site.
"""

import os
import shutil
import tempfile
from pathlib import Path

import pytest

from tests.proof.generated.first_acceptance import FirstAcceptance
from tests.proof.generated.lived_in_site import LivedInSite, draw, grow_disks
from tests.support.lasting_site import lasting_site
from tests.support.proof import keep

KEPT = (2, 24, 28, 45, 8102)
"""No backups; a trunk; Ceph; the only BMC on a node that can't be emptied; a small ARC."""


def seeds(kept: tuple[int, ...]) -> list[int]:
    first, _, last = os.environ.get("SEEDS", "").partition("-")
    return list(range(int(first), int(last or first) + 1) if first else kept)


@pytest.mark.proof
@pytest.mark.parametrize("seed", seeds(KEPT), ids="seed-{}".format)
def test_the_plan_foretells_the_record(seed: int) -> None:
    play(seed)


@pytest.mark.night
def test_nine_of_ten_sites_can_sign() -> None:
    assert sum(play(seed).is_signable for seed in range(7000, 7040)) >= 36


def play(seed: int) -> FirstAcceptance:
    """Fail with the product's faults, and with the folder that keeps the site's files."""
    drawn = draw(seed)
    with lasting_site(drawn.site.inventory()) as site:
        site.call(grow_disks, drawn.disks)
        acceptance = FirstAcceptance(site, drawn.overflows)
        try:
            acceptance.prepare()
            acceptance.play()
            faults = list(acceptance.faults())
        except AssertionError as error:
            faults = [str(error)]
        keep("lived-in", [_row(drawn, acceptance, faults)])
        if faults or "KEEP_SITES" in os.environ:
            folder = tempfile.mkdtemp(prefix=f"pveha-lived-in-{seed}-", dir=os.environ.get("KEEP_SITES"))
            shutil.copytree(site.folder, folder, symlinks=True, ignore=_sockets, dirs_exist_ok=True)
        if faults:
            again = f"SEEDS={seed} pytest tests/proof/generated/test_lived_in_sites.py -m proof"
            pytest.fail("\n".join([*faults, f"seed {seed}: {drawn}", f"files: {folder}", again]), pytrace=False)
    return acceptance


def _row(drawn: LivedInSite, acceptance: FirstAcceptance, faults: list[str]) -> dict[str, object]:
    return {
        "seed": drawn.site.seed,
        "site": str(drawn),
        "nodes": len(drawn.site.nodes),
        "guests": len(drawn.site.guests),
        "memory_in_use": round(drawn.memory_in_use, 2),
        "signable": acceptance.is_signable,
        "told_to_correct": acceptance.is_told_of_rejection,
        "announced": sorted(acceptance.announced),
        "exceptions": acceptance.recorded,
        "slow": sorted(acceptance.slow),
        "lacking": sorted(acceptance.lacking),
        "in_time": sorted(acceptance.in_time),
        "proven": sorted(acceptance.proven),
        "hours": round(acceptance.hours, 1),
        "faults": [fault[:300] for fault in faults],
    }


def _sockets(folder: str, names: list[str]) -> list[str]:
    return [name for name in names if Path(folder, name).is_socket()]
