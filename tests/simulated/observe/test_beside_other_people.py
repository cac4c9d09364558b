"""Other people work on the cluster while a run is on it: what they do is told, and makes the site not dirty."""

import pytest

from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.sim_client.process import start
from pytest_pveha.inventory import load
from tests.support import whole_run

SUITE = '''
"""A daemon is stopped for a moment, and meanwhile a colleague works on HA."""

import pytest

from pytest_pveha.judge import violations
from pytest_pveha.observe import audits


@pytest.mark.destructive(blast="one daemon", expected="1 min", breaks="service-stopped")
def test_beside_a_colleague(nodes, faults, run):
    """HA goes on without one of its daemons."""
    api, clock = run.site.cluster._api, run.site.clock
    with faults.service_stopped(list(nodes)[1], "pve-ha-crm"):
        api.post("/cluster/ha/resources", deadline=clock.deadline(10), sid="vm:902", state="started")
        api.put("/cluster/ha/resources/vm:903", deadline=clock.deadline(10), state="stopped")
        api.delete("/cluster/ha/resources/vm:904", deadline=clock.deadline(10))
        run.hold("30 s")
    api.put("/cluster/ha/resources/vm:903", deadline=clock.deadline(10), state="started")
    api.put("/cluster/ha/resources/vm:901", deadline=clock.deadline(10), state="stopped")
    while run.observer.look().manager.services["vm:901"].state != "request_stop":
        clock.sleep(1)
    with faults.service_stopped(list(nodes)[1], "pve-ha-crm"):
        pass
    run.claim(violations(audits.CLUSTER), none=True)
'''

AS_A_COLLEAGUE = dict.fromkeys(
    ("left-broken", "setting-left", "over-price"), "the suite plays the colleague with our own token"
)
GUESTS = [
    {"id": "vm:901", "node": "pve1", "ha": False},
    {"id": "vm:902", "node": "pve1", "ha": False},
    {"id": "vm:903", "node": "pve2"},
    {"id": "vm:904", "node": "pve3"},
]


@pytest.mark.slow
def test_resources_that_come_change_and_go(monkeypatch: pytest.MonkeyPatch) -> None:
    """One that was added seconds before the run is found with the site; what changes during it is somebody else's.

    The next fault waits for what is just stopping.
    """
    with whole_run.place() as here:
        for name in ("PVEHA_STATE", "PVEHA_RUNTIME"):
            monkeypatch.setenv(name, here.environment[name])
        suite = here.folder / "test_colleague.py"
        suite.write_text(SUITE)
        inventory = here.inventory(guests=GUESTS)
        embedded = start(load(inventory))
        clock = embedded.clock("a colleague")
        site = connect(embedded.inventory, clock)
        site.cluster._api.post("/cluster/ha/resources", deadline=clock.deadline(10), sid="vm:901", state="started")
        site.close()
        clock.close()
        outcome = whole_run.run(inventory, here, suites=suite, breaks=AS_A_COLLEAGUE)
        embedded.stop()
    found = next(line.data["site"] for line in outcome.journal if line.kind == "snapshot")
    assert found["services"]["vm:901"] == "started@pve1"
    (test,) = (test for test in outcome.verdict["tests"] if "colleague" in test["id"])
    assert test["verdict"] == "accepted", outcome.output
    assert outcome.verdict["left"]["differences"] == []
    told = " ".join(outcome.verdict["left"]["surroundings"])
    assert [sid for sid in ("vm:901", "vm:902", "vm:903", "vm:904") if sid in told] == ["vm:901", "vm:902", "vm:904"]
