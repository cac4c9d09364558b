"""A run's stage on an in-process simulated site, without the probes that measure it. It empties pve2."""

import json
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.inventory import load
from pytest_pveha.logbook.open_runs import open_offers
from pytest_pveha.observe.failover.evacuation import Allowance
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.evacuations import Evacuations
from pytest_pveha.run.preparation import Stage
from pytest_pveha.sim.defects.site import Site
from pytest_pveha.staging.healing.home_trial import HomeTrial
from pytest_pveha.staging.moves.changes import left_in
from pytest_pveha.staging.moves.guarded_moves import GuardedMoves
from pytest_pveha.staging.moves.late_comparison import compare_restarted
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.undo import remove_test_guests, restore_production
from tests.support import plan_kit
from tests.support.provision_kit import RUN, Played
from tests.support.servers_kit import shell

HOME = "pve2"
TEST_GUEST = 9100
INVENTORY = {
    "site": {"name": "unit"},
    "cluster": {"name": "orcl"},
    "nodes": {"pve1": {}, "pve2": {}, "pve3": {}},
    "guests": [],
    "objectives": {"tiers": {"gold": {"rto": "6 min"}}, "settle": "5 min"},
    "test_guests": {"ids": [9100, 9139]},
    "production": "spare",
    "simulator": {},
}


def guest(vmid, **more):
    return {"vmid": vmid, "name": f"g{vmid}", "node": HOME, "ha": False, **more}


def local(vmid, **more):
    return guest(vmid, storage="local-lvm", **more)


class Night:
    """The site with its test guest, before anything has moved."""

    def __init__(self, *guests, config=None, blocks=None, downtime=3600, announces=True, watched=(), lent="", **spec):
        played = Played(guests=[guest(101, node="pve1", ha=True), *guests], **spec)
        self.played = played
        self.world = played.world
        self.gate = played.gate
        self.sim = Site(played.world)
        self.world.points.tell("started")
        self.site = replace(played.site, simulated=True, guests=Guests([*played.site.guests, *watched]))
        self.truth = []
        self.lines = []
        self.stop = None
        self.alive = True
        self.world.truth = lambda kind, data: self.truth.append({"kind": kind, "at": self.sim.now, **data})
        self.sim.replace("guest_config", lambda own, one: own | (config or {}).get(one.vmid, {}))
        self.observer = Observer(self.site, self._write)
        self.changes = OpenChanges(self.observer, DeadMen(self.site, RUN))
        self.sim.every(60, self._renew)
        own = played.lay_out(HOME)
        inventory = load(Path("unit.yml"), json.dumps(INVENTORY | (blocks or {})).encode())
        self.inventory = inventory = replace(inventory, own=tuple(one.entry("gold") for one in own))
        planned = Evacuations(inventory, self.site, own, allowed=None if announces else Allowance()).of(HOME)
        journal = SimpleNamespace(test=None, lines=self.lines, write_for=lambda _, *line: self._write(*line))
        staging = Staging(own, emptied=(planned,), lent_node=lent)
        self.stage = Stage(inventory, staging, self.changes, journal, lambda: self.stop, lambda *_: None)
        self.stage._measured = lambda *_: nullcontext()
        self.stage.limit_downtime(plan_kit.downtime(planned.guests, downtime))
        self.stage.create_guests()

    def _write(self, kind, data):
        utc = self.site.clock.now().iso()
        self.lines.append(SimpleNamespace(kind=kind, data=json.loads(json.dumps(data)), test=None, utc=utc))

    def _renew(self):
        """Stand in for the runner's background task, which this site's clock can't run."""
        for name in self.changes.timers._scripts if self.alive else ():
            if self.world.nodes[name].running:
                shell(self.gate, f"systemctl restart pveha-{RUN}-changes.timer", name)

    def empty(self):
        self.stage.empty(HOME)

    def end(self):
        """End the run, and return the ids of the changes that it leaves."""
        self.stage.clear(dirty=False)
        return sorted(line.change for line in self.changes.lines)

    def heal(self, **how):
        """Undo what the journal has, as another process does, and return the same."""
        self.changes = OpenChanges(Observer(self.site, self._write), DeadMen(self.site, RUN), left_in(self.lines))
        self.changes.observer.open_offers = open_offers(self.lines)
        try_home = partial(HomeTrial(self.lines).objection, self.changes)
        restore_production(GuardedMoves(self.changes, {}), 300, try_home=try_home, **how)
        remove_test_guests(self.changes)
        compare_restarted(self.changes.observer)
        return sorted(line.change for line in self.changes.lines)

    def where(self, vmid):
        """Return the node on which the guest runs; None if it doesn't."""
        return next(iter(self.world.guests[vmid].processes), None)

    def told(self, kind, key="vmid"):
        """Return a value of each such event of a production guest, by the simulator's own record."""
        return [event[key] for event in self.truth if event["kind"] == kind and event["vmid"] < TEST_GUEST]

    def on_arrival(self, act):
        """Call the function with each guest that has just migrated live, and its new node."""
        seen = len(self.truth)

        def look():
            nonlocal seen
            new = self.truth[seen:]
            seen = len(self.truth)
            for event in new:
                if event["kind"] == "guest_migrated":
                    act(self.world.guests[event["vmid"]], event["node"])

        self.sim.every(1, look)

    @property
    def harm(self):
        """Code and guest of each harm in the journal."""
        audits = [line.data for line in self.lines if line.kind == "audit"]
        return [(found["code"], found["subject"]) for audit in audits for found in audit["findings"]]

    def resource(self, sid):
        return self.world.pmxcfs.store.resources[sid]

    def prefer_home(self, *sids):
        given = {"resources": ",".join(sids), "nodes": f"{HOME}:2,pve1:1,pve3:1", "affinity": None, "strict": None}
        self.world.add_rule("pve1", "node-affinity", "home", given)


def freeze(guest):
    for process in guest.processes.values():
        process.answering = process.agent_up = False
