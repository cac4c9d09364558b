"""Writes the records of a command by hand, so that a test can put one untruth into them."""

import json
from datetime import UTC, datetime
from pathlib import Path

from tests.oracle import Broken, watch

NODES = ("pve1", "pve2", "pve3")
HOMES = {"vm:101": "pve1", "vm:102": "pve1", "vm:103": "pve2"}
POWER_LOSS = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"
SECOND = 10**9


def utc(moment):
    return datetime.fromtimestamp(moment, UTC).isoformat()


def number(guest):
    return int(guest[3:])


class Records:
    """A site with three guests, and a run that hasn't done anything yet."""

    def __init__(self, folder: Path):
        self.folder = folder
        self.truth = []
        self.runs = 0
        self.places = dict(HOMES)
        self.test_guests = ["vm:9100"]
        self.inventory = {"guests": [{"id": guest} for guest in HOMES], "production": "all"}
        guests = {guest: {"boot_seconds": 20, "ports": 1} for guest in HOMES}
        versions = dict.fromkeys(NODES, "9.1.9")
        self.site = self.event(0, "site_begins", epoch_utc=0, guests=guests, versions=versions, settings={}, defects=[])
        for guest, node in HOMES.items():
            self.guest_is(0, guest, node)
        for node in NODES:
            self.event(0, "node_is", name=node, running=True, damage=[])
        self.next_command(0)

    def next_command(self, at, *, makes_run=True):
        self.watch = watch(self.folder)
        if not makes_run:
            return
        self.runs += 1
        self.journal = []
        self.line(at, "run.open", selected=[{"id": POWER_LOSS}])
        rows = [{"id": guest, "crashes": 0, "restarts": 0, "migrations": 0, "downtime": 235} for guest in HOMES]
        self.plan = {"nodes": NODES, "tests": [], "price": {"guests": rows, "total": {"crashes": 0}}}
        stops = [{"guest": guest, "crashes": 0, "restarts": 0, "migrations": 0, "complete": True} for guest in HOMES]
        self.verdict = {"verdict": "accepted", "tests": [], "stops": stops, "downtime": [], "left": {"differences": []}}

    # the simulator's record

    def event(self, at, kind, **facts):
        self.truth.append(line := {"at": round(at * SECOND), "kind": kind, **facts})
        return line

    def plant(self, name="a-defect", *, shipped=True, points=("timer",), catches=()):
        self.site["defects"].append({"name": name, "shipped": shipped, "points": points, "catches": catches})

    def guest_is(self, at, guest, *nodes, works=True):
        works = works and bool(nodes)
        self.event(at, "guest_is", guest=guest, on=nodes, responds=works, agent=works, paused=False)

    def stops(self, at, guest, why, **more):
        self.event(at, "guest_process_stop", vmid=number(guest), node=self.places[guest], why=why, hard=False, **more)
        self.guest_is(at, guest)

    def starts(self, at, guest, node):
        self.places[guest] = node
        self.event(at, "guest_process_start", vmid=number(guest), node=node)
        self.guest_is(at, guest, node)

    def migrates(self, at, guest, node, *, actor="us", versions=("9.1.9", "9.1.9")):
        if actor:  # otherwise HA moves it by itself
            self.event(at - 5, "request", guest=guest, wants=node, actor=actor)
        route = {"from": self.places[guest], "node": node, "versions": versions, "could_follow": self.test_guests}
        self.event(at, "guest_migrated", vmid=number(guest), **route)
        self.guest_is(at, guest, node)
        self.places[guest] = node
        self.count(guest, "migrations")

    def relocates(self, at, guest, node, *, versions=("9.1.9", "9.1.9")):
        """Move the guest as a container moves: it stops, migrates offline, and starts at that moment."""
        route = {"from": self.places[guest], "node": node, "versions": versions, "could_follow": self.test_guests}
        self.event(at - 9, "request", guest=guest, wants=node, actor="us")
        self.stops(at - 4, guest, "stopped")
        self.event(at - 2, "guest_migrated_offline", vmid=number(guest), **route)
        self.starts(at, guest, node)
        self.count(guest, "restarts")

    def sets(self, at, name, old, new, actor="us"):
        self.event(at, "setting", name=name, old=old, new=new, actor=actor)

    # the product's records

    def line(self, at, kind, test=None, **data):
        line = {"seq": len(self.journal), "mono": round(at * SECOND), "utc": utc(at), "kind": kind, "test": test}
        self.journal.append(line | {"data": data})

    def fault(self, begin, end, kind, node, test=POWER_LOSS, verdict="accepted"):
        """Plan, inject and heal it, and judge its test."""
        name = f"{kind}-{len(self.journal)}"
        self.line(begin, "fault.plan", test, fault=name, params={"node": node}, about={"of": [node], "down": [node]})
        self.line(end, "fault.close", test, fault=name, outcome="healed")
        how = {"event": None, "breaks": [kind], "may": [], "second_node": False, "site_reset": False}
        self.plan["tests"].append({"id": test, "destructive": True, "targets": [{"name": node}], **how})
        self.verdict["tests"].append({"id": test, "verdict": verdict, "findings": []})
        if verdict != "accepted":
            self.verdict["verdict"] = verdict

    def price(self, guest):
        return next(row for row in self.plan["price"]["guests"] if row["id"] == guest)

    def counts(self, guest):
        return next(row for row in self.verdict["stops"] if row["guest"] == guest)

    def count(self, guest, what):
        """Announce and report one more of that."""
        self.price(guest)[what] += 1
        self.counts(guest)[what] += 1
        self.plan["price"]["total"]["crashes"] += what == "crashes"

    def report_outage(self, guest, began, low, high):
        row = {"guest": guest, "began": utc(began), "low": low, "high": high, "observed": "port"}
        self.verdict["downtime"].append(row)

    def power_loss(self):
        """Record truly how pve2 loses power, and its guest fails over and returns."""
        self.fault(100, 400, "power-cut", "pve2")
        self.event(101, "bmc_command", node="pve2", command="off")
        self.stops(102, "vm:103", "node dead: power off")
        self.event(102, "dead", node="pve2", why="power off")
        self.starts(252, "vm:103", "pve3")
        self.event(390, "booted", node="pve2")
        self.migrates(450, "vm:103", "pve2")
        self.count("vm:103", "crashes")
        self.report_outage("vm:103", 102, 149.5, 150.5)

    def write(self, *, stays_open=False):
        run = self.folder / "reports" / "site" / f"2026-{self.runs}"
        truth = sorted(self.truth, key=lambda line: line["at"])
        files = {
            self.folder / "site.yml": [self.inventory],
            self.folder / "run" / "pveha-0" / "site" / "truth.jsonl": truth,
            self.folder / "state" / "open" / "site" / "run.json": stays_open and [{"run_dir": str(run.resolve())}],
            run / "journal.jsonl": self.journal,
            run / "plan.json": self.plan and [self.plan],
            run / "verdict.json": self.verdict and [self.verdict],
        }
        for path, lines in files.items():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.unlink(missing_ok=True)
            if lines:
                path.write_text("".join(f"{json.dumps(line)}\n" for line in lines))

    def broken(self, exit_code=0, output="", *, words=("run",), stays_open=False, **told):
        """Return the codes of the promises that these records break."""
        self.write(stays_open=stays_open)
        try:
            self.watch.check([*words, "site.yml"], exit_code, output, **told)
        except Broken as error:
            return {violation.promise for violation in error.violations}
        return set()
