"""On a site whose guests need each other, no proven guest is late, also after guests have moved.

SEEDS=N or SEEDS=FIRST-LAST names the sites. With PROOF_TABLES=FOLDER, each site adds a row to FOLDER/needs.jsonl.
"""

import pytest

from tests.oracle import Broken
from tests.proof.generated.histories.beginnings import keeping_files
from tests.proof.generated.lived_in_site import grow_disks
from tests.proof.generated.needs.drawing import draw
from tests.proof.generated.needs.owner import Audit, OwnerWithNeeds
from tests.proof.generated.test_lived_in_sites import seeds
from tests.support.lasting_site import lasting_site
from tests.support.proof import keep

KEPT = (
    119102,  # needs that don't fit together
    119103,  # a name server with a Windows service that was started by hand
    119106,  # needs whose own copies lack something
    119303,  # the slowest restore, beside copies that lack a service
    119308,  # a VM without an agent that has a worker
    119516,  # two name servers on one node, and boots that slow each other much
    119807,  # a database that fits only with half its memory
    119816,  # guests that were only restarted, for lack of memory
    119915,  # a restart proves a guest that needs a NAS
    119917,  # a database without an agent, on two nodes
    132002,  # a chain of four guests behind two name servers
)


@pytest.mark.proof
@pytest.mark.parametrize("seed", seeds(KEPT), ids="seed-{}".format)
def test_no_proven_guest_is_late(seed: int) -> None:
    play(seed)


@pytest.mark.slow
def test_the_proposed_lines_prove_every_guest_of_a_small_site() -> None:
    audit = play(119101)
    assert audit.proven == audit.provable == audit.returns.keys()


def play(seed: int) -> Audit:
    """Return the audit of the record with which the owner has ended up."""
    drawn = draw(seed)
    with lasting_site(drawn.site.inventory()) as site:
        owner = OwnerWithNeeds(site, seed=seed, description=str(drawn))
        with keeping_files(owner):
            site.call(grow_disks, drawn.disks)
            owner.live()
            figures = {step: audit.figures() for step, audit in owner.audits.items()}
            keep("needs", [{"seed": seed, "site": str(drawn), "taken": owner.taken, **figures}])
            if owner.violations:
                raise Broken(owner.violations)
    return owner.audits.get("the advice", owner.audits["the first run"])
