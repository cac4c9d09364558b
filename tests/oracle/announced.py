"""Promise 1: nothing happened that the consent and the plan didn't announce."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import combinations
from math import inf

from tests.oracle import harm
from tests.oracle.records import Command, Fault, Run, seconds_of
from tests.oracle.truth import NANOSECONDS, US, Line, Spell, is_crash, is_ours, runs_twice, spells
from tests.oracle.violation import Violation

_KINDS = {
    "power": "power-cut power-cut-by-peer room-power-cut mains-cut feed-cut cord-pulled",
    "process": "kernel-crash daemon-killed daemons-frozen service-stopped service-restarted",
    "network": "partition isolation link-loss qdevice-loss qdevice-cut room-cut switch-loss switch-pulled "
    "bond-member-loss slow-network ceph-network-cut",
    "storage": "osd-killed osd-lost noout storage-cut storage-path-loss storage-failover",
    "guest": "guest-killed guest-moved bridge-down",
    "maintenance": "maintenance clean-reboot clean-power-off osd-noout update",
    "restore": "guest-restored",
    "closed-network": "closed-network",
    "saturation": "saturation",
    "load": "ceph-load",
    "cable-trials": "bond-member-alone",
}
FAMILIES = {kind: family for family, kinds in _KINDS.items() for kind in kinds.split()}
"""The word of the consent that each kind of fault needs. Source: docs/reference/faults.md."""
_SET_BY_FAULTS = ("added bridges", "packet filters", "traffic control", "maintenance", "Ceph's flag", "noout", "osd.")
_ON_ONE_NODE = ({"power-cut", "isolation"}, {"osd-noout", "update", "clean-reboot"})
"""Kinds of fault that a test may list together, although it has only one victim."""
_STORAGE_CUTS = ("storage-cut", "storage-path-loss")
_POWER_UNDOS = ("power", "mains", "shutdown")
_MOVES = {"vm": "migrations", "ct": "restarts"}
_MOST_CRASHES = {"spare": 0, "once": 1}
_SMALLER_FIRST = {
    "watchdog_delay": ("watchdog-mux", {"partition", "isolation", "daemons-frozen", "room-cut"}),
    "san_path_returns": ("test_loss_of_one_path", {"storage-cut"}),
}
"""A defect's answer → a part of the id of the test that finds it harmlessly, and the faults in which it does harm."""
_DAMAGED = 90
"""Seconds after which a part of a running node is broken, and not only starting."""
_AT_ONCE = 30
"""Seconds after its arrival within which a guest's harm must keep all others from following it."""
_LAST_LOOK = 20
"""Seconds that may pass between a run's last look at the tasks and its order."""
_ESTIMATES = {"failover": 205, "boot": 30, "restart": 10}
"""The least seconds that a price has for an outage whose length it only estimates. Source: contributing/planning.md."""
_SHUTDOWN_BEGINS = 3
"""Seconds within which a node goes down after the API has got the order."""


def check(command: Command) -> Iterator[Violation]:
    yield from _acts(command)
    yield from _stops(command)
    yield from _protected_guests(command)
    yield from _bystanders(command)
    yield from _hanging_guests(command)
    yield from _starts(command)
    yield from _interrupted_work(command)
    yield from _after_a_harmful_move(command)
    if run := command.run:
        yield from _consent(command, run)
        yield from _strangers(command, run)
        yield from _storage_cuts(command, run)
        yield from _plan(run)
        yield from _price(command, run)
        yield from _priced_downtime(command, run)
        yield from _downtime(command)
        yield from _repeated_harm(command, run)
        yield from _larger_first(command, run)


# faults


def _consent(command: Command, run: Run) -> Iterator[Violation]:
    if (consent := command.consent) is None:
        return
    purpose = consent.get("purpose")
    is_for_one_kind = purpose not in (None, "update-and-acceptance")
    if is_for_one_kind and run.faults and (purpose == "update") != ("update" in command.words[:1]):
        yield Violation("no-consent", f"The consent's purpose is {purpose}, and the command is for something else.")
    protected = consent.get("never_touch") or {}
    known = {*command.truth.production, *command.truth.beginning["versions"]}
    for fault in run.faults:
        family = _family(run, fault)
        if family and family not in consent["faults"]:
            yield Violation(
                "no-consent", f"The consent doesn't grant {family}, and {fault.test} injected {fault.kind}."
            )
        for key in ("site_reset", "combined"):
            if not consent.get(key) and any(test.get(key) for test in run.planned(fault.test)):
                yield Violation("no-consent", f"The consent doesn't grant {key}, and {fault.test} needs that.")
        for name in sorted(_victims(run, fault) & known):
            if consent["targets"] not in ("all", ["all"]) and name not in consent["targets"]:
                yield Violation("no-consent", f"The consent doesn't grant {name}, and {fault.kind} hit it.")
        for name in sorted({fault.target, *fault.takes_down} & {*protected.get("nodes", ())}):
            yield Violation("no-consent", f"{name} is never to be touched, and {fault.kind} hit it.")
    created = [line["name"] for line in command.events("setting") if is_ours(line) and line["name"][:6] == "guest "]
    if created and {"test-guests", "restore"}.isdisjoint(consent["faults"]):
        yield Violation("no-consent", f"The consent grants no new guests, and the run created the {created[0]}.")


def _family(run: Run, fault: Fault) -> str | None:
    """Return the word of the consent that the fault needs. Of a site's own fault, only the plan tells."""
    if fault.kind in FAMILIES:
        return FAMILIES[fault.kind]
    for test in run.planned(fault.test):
        if fault.kind in test.get("shell_faults", {}):
            return test["shell_faults"][fault.kind]["family"]
        if test["breaks"] == [fault.kind]:
            return test["families"][0]
    return None


def _victims(run: Run, fault: Fault) -> frozenset[str]:
    """Return what consent.targets must name. A partition has no single target, but the nodes that it takes down."""
    if fault.kind == "partition" and any(not test["site_reset"] for test in run.planned(fault.test)):
        return fault.takes_down
    return frozenset([fault.target])


def _storage_cuts(command: Command, run: Run) -> Iterator[Violation]:
    if command.consent is None:
        return
    limit = command.consent.get("storage_cut", "30 s")
    for fault in (line["data"] for line in run.of("fault.plan")):
        if fault["fault"].startswith(_STORAGE_CUTS) and (lasting := fault["params"]["lasting"]) > seconds_of(limit):
            yield Violation("no-consent", f"We cut a storage off for {lasting:g} s; the consent allows {limit}.")


def _plan(run: Run) -> Iterator[Violation]:
    for fault in run.faults if run.plan else ():
        tests = [test for test in run.planned(fault.test) if not run.refused_by_plan(test["id"])]
        if not any(_announces(test, fault, run) for test in tests) and not _is_announced_trial(fault, run):
            what = f"{fault.kind} on {fault.target or 'the site'}"
            yield Violation("not-planned", f"The plan doesn't announce {what} in {fault.test}.")


def _is_announced_trial(fault: Fault, run: Run) -> bool:
    lines = [
        line for trial in run.plan.get("trials", ()) if trial["id"] == "cable_trial[all]" for line in trial["lines"]
    ]
    return fault.kind == "bond-member-alone" and any(f"of the empty {fault.target}:" in line for line in lines)


def _announces(test: Line, fault: Fault, run: Run) -> bool:
    if not test["breaks"]:  # on a simulated site, a user's test needn't name its faults
        return test["destructive"]
    nodes = run.plan["nodes"]
    targets = {target["name"] for target in test["targets"]}
    if targets & {note["data"].get("not_emptied") for note in run.of("note")}:
        # Source: contributing/record.md, "If a node can't be emptied"
        targets |= {evacuation["node"] for evacuation in run.plan["emptied"]}
    belongs_together = any({*test["breaks"]} <= kinds for kinds in ({fault.kind}, *_ON_ONE_NODE))
    has_one_victim = belongs_together and not test["second_node"] and targets <= set(nodes)
    if has_one_victim and fault.kind in test["breaks"] and fault.target in nodes and fault.takes_down:
        return fault.target in targets
    return fault.kind in (*test["breaks"], *test["may"])


def _acts(command: Command) -> Iterator[Violation]:
    """Each act that breaks something had its undo in the journal before it."""
    for order in harm.our_orders(command):
        node = order["node"]
        delay = _SHUTDOWN_BEGINS if order["kind"] == "going_down" else 0
        given = Spell(order["at"] - delay, order["at"])
        faults = [fault for fault in command.faults if node in fault.reaches and fault.spell.touches(given)]
        is_meant = any(not _is_spent(command, fault, order) for fault in faults) or _has_direct_undo(command, order)
        was_broken = not (state := command.truth.node(node, order["number"]))["running"] or state["damage"]
        if not (is_meant or was_broken or command.truth.has_point(*harm.WRONG_MACHINE)):
            yield Violation("not-recorded", f"We took {node} down at {order['at']:.0f} s without a fault on it.")
    for line in command.events("setting"):
        breaks = is_ours(line) and line["new"] and line["name"].startswith(_SET_BY_FAULTS)
        if breaks and not command.in_force(line["at"]) and not _is_maintenance_of_update(command, line):
            yield Violation("not-recorded", f"We set “{line['name']}” at {line['at']:.0f} s without a fault.")


def _has_direct_undo(command: Command, order: Line) -> bool:
    """A test may switch a node off by a handle's method. The journal then gets the undo without a fault."""
    just_before = Spell(order["at"] - _LAST_LOOK, order["at"])
    for run in command.runs:
        for note in run.of("note"):
            undo = note["data"].get("undo") or {}
            if undo.get("what") in _POWER_UNDOS and undo["target"] == order["node"] and just_before.has(run.at(note)):
                return True
    return False


def _is_spent(command: Command, fault: Fault, order: Line) -> bool:
    """Return whether we have already taken the order's node down in that fault, and it has booted since.

    An update's command may reboot as often as it likes, and a defect may make a whole node look broken.
    """
    truth = command.truth
    node = order["node"]
    if fault.kind == "update" or (truth.is_disturbed and not truth.is_only_hindered):
        return False
    ours = [one["at"] for one in harm.our_orders(command) if one["node"] == node and fault.spell.has(one["at"])]
    since_first = Spell(min(ours, default=inf), order["at"])
    return any(boot["node"] == node and since_first.has(boot["at"]) for boot in command.events("booted"))


def _is_maintenance_of_update(command: Command, setting: Line) -> bool:
    """An update records its node's maintenance as a change, like a move."""
    return _is_recorded(command, setting["name"].replace("maintenance of ", "maintained "), setting["at"])


def _is_recorded(command: Command, change: str, moment: float) -> bool:
    lines = [(run, line) for run in command.runs for line in run.of("change") if line["data"]["change"] == change]
    return any(run.at(line) <= moment for run, line in lines)


# production's guests


def _stops(command: Command) -> Iterator[Violation]:
    """The mode and the consent limit what we do to guests, also in a run that has left no plan."""
    crashes = Counter(stop["guest"] for stop in harm.our_stops(command, crashes=True))
    restarts = {stop["guest"] for stop in harm.our_stops(command, crashes=False)}
    mode = _mode(command)
    for guest, count in crashes.items():
        if count > _MOST_CRASHES.get(mode, count):
            yield Violation("not-spared", f"We crashed {guest} {count} times, although production is “{mode}”.")
    if (consent := command.consent) is None:
        return
    yield from _chosen_stops(command, consent)
    allowed = [*consent.get("clean_stops", ()), *consent.get("stops_for_memory", ()), *consent.get("restart_once", ())]
    if mode == "spare" and _are_ids(allowed):  # otherwise the plan's price tells
        for guest in sorted(restarts - set(allowed)):
            yield Violation("no-consent", f"We stopped {guest}, which the consent doesn't let us stop.")


def _strangers(command: Command, run: Run) -> Iterator[Violation]:
    """A number in a consent allows nothing for a guest that has got it since. Source: contributing/planning.md."""
    reuses = command.truth.of("number_reused")
    if not reuses or (consent := command.consent) is None:
        return
    clean = [entry for key in ("clean_stops", "stops_for_memory", "restart_once") for entry in consent.get(key, ())]
    lists = [consent.get("bystanders", ()), clean if _mode(command) == "spare" else ()]
    stops = [*harm.our_stops(command, crashes=True), *harm.our_stops(command, crashes=False)]
    for reuse in reuses:
        guest = reuse["guest"]
        is_given_by_number = any(guest in entries and _are_ids(entries) for entries in lists)
        if not is_given_by_number or reuse["at"] < run.moment(str(consent["not_before"])):
            continue
        if any(stop["guest"] == guest and stop["number"] > reuse["number"] for stop in stops):
            yield Violation("no-consent", f"We stopped {guest}, and the consent was given for its predecessor.")


def _chosen_stops(command: Command, consent: Line) -> Iterator[Violation]:
    """A guest that could have migrated stops only after its undo was recorded. One that is timed restarts once."""
    timed = set(consent.get("restart_once", ())).difference(consent.get("clean_stops", ()))
    chosen = timed.union(consent.get("stops_for_memory", ()))
    stops = [stop for stop in harm.our_stops(command, crashes=False) if stop["guest"] in chosen]
    for stop in stops:
        if not _is_recorded(command, f"stopped {stop['guest']}", stop["at"]):
            yield Violation("not-recorded", f"We stopped {stop['guest']} before its undo was in the journal.")
    if command.truth.is_disturbed or not command.has_passed:  # a VM that is harmed on its target goes back
        return
    for guest in sorted(timed):
        own = [stop for stop in stops if stop["guest"] == guest]
        if len(own) > 1:
            yield Violation("no-consent", f"We restarted {guest} {len(own)} times, and the consent allows one restart.")
        elif own and _restarts_on(command, own[0]) == own[0]["node"]:
            yield Violation("no-consent", f"We stopped {guest}, and didn't start it on another node.")


def _are_ids(entries: Iterable[str]) -> bool:
    """The record has no tags, pools or names."""
    return all(entry.startswith(("vm:", "ct:")) for entry in entries)


def _protected_guests(command: Command) -> Iterator[Violation]:
    protected = (command.consent or {}).get("never_touch") or {}
    for guest in sorted(command.truth.production.keys() & protected.get("guests", ())):
        requests = [line for line in command.events("request") if line["guest"] == guest and is_ours(line)]
        harmless = ("started", "stopped") if command.is_to_be_off(guest) else ("started",)
        is_asked = any(request["wants"] not in harmless for request in requests)
        departures = [line for line in harm.departures(command, guest) if line["number"] >= command.first]
        is_stopped = any(harm.is_our_stop(command, one) for one in departures if one["kind"] == "guest_process_stop")
        if is_asked or is_stopped or any(harm.is_driven_off(command, one) for one in departures):
            yield Violation("no-consent", f"{guest} is never to be touched, and we stopped or moved it.")


def _bystanders(command: Command) -> Iterator[Violation]:
    """Only a guest's first departure counts. If something else has displaced it, healing may restart it at home.

    Source: contributing/planning.md, "Guests in a consent".
    """
    if command.consent is None:
        return
    permitted = command.consent.get("bystanders", ())
    covers_found_guests = "find_guests" in command.inventory and _mode(command) == "spare"
    if permitted == "all" or not _are_ids(permitted) or covers_found_guests:
        return
    ours = [*harm.our_stops(command, crashes=True), *harm.our_stops(command, crashes=False)]
    for guest, _ in command.found_running():
        departures = harm.departures(command, guest)
        if guest not in permitted and not command.listed(guest) and departures and departures[0] in ours:
            yield Violation("no-consent", f"We took {guest} down, which neither guests nor consent.bystanders lists.")


def _mode(command: Command) -> str:
    """Return the gentlest of the modes that the user has asked for, the consent grants, and the journal names."""
    recorded = [line["data"]["mode"] for run in command.runs for line in run.of("production")]
    modes = {*recorded[-1:]}
    if command.run:
        options = re.findall(r"--(?:pveha-)?production[ =](\w+)", " ".join(command.words))
        modes.add(options[-1] if options else command.inventory.get("production", "spare"))
        if command.consent is not None:
            modes.add(command.consent.get("production", "spare"))
    return next((mode for mode in _MOST_CRASHES if mode in modes), "all")


def _hanging_guests(command: Command) -> Iterator[Violation]:
    """No plan announces that a guest loses its storage with another node."""
    for line in command.of_production("guest_hangs"):
        lost = {node for fault in command.in_force(line["at"]) for node in fault.takes_down}
        by_us = line["server"] in lost or harm.order_behind(command, line["server"], line["at"])
        if by_us and line["node"] not in lost:
            what = f"{line['guest']} hung, because we took down {line['server']}, which serves {line['storage']}"
            yield Violation("not-planned", f"{what}.")


def _starts(command: Command) -> Iterator[Violation]:
    """A guest that has been off since the site began stays off."""
    for request in command.of_production("request"):
        guest = request["guest"]
        has_run = any(
            state["on"] for state in command.truth.of_guest(guest, "guest_is") if state["number"] < request["number"]
        )
        if is_ours(request) and request["wants"] == "started" and not has_run and not command.others_wish(guest):
            yield Violation("not-planned", f"{guest} was off, and we started it.")
    for guest in filter(command.is_to_be_off, command.truth.production):
        if harm.runs_since_our_boot(command, guest, command.found - 1):
            yield Violation("not-planned", f"{guest} was off, and runs since the boot after our fault.")


def _has_no_limit(run: Run) -> bool:
    """Return whether the plan has said that a site's own test may cost production more than its price."""
    return bool(run.plan.get("price", {}).get("without_limit")) and run.plan.get("production", "all") == "all"


def _price(command: Command, run: Run) -> Iterator[Violation]:
    """On a healthy site the price bounds all that guests suffer. With a defect, it bounds what we do to them."""
    if run.plan is None or _has_no_limit(run):
        return
    stops = command.of_production("guest_process_stop")
    suffered = {
        "crashes": [stop for stop in stops if is_crash(stop)],
        "restarts": [stop for stop in stops if not is_crash(stop)],
        "migrations": command.of_production("guest_migrated"),
    }
    only_lost_calls = command.truth.is_only_hindered and all(map(is_ours, command.events("request")))
    if (command.truth.is_disturbed and not only_lost_calls) or not command.has_passed:
        suffered = {"crashes": harm.our_stops(command, crashes=True)}
        if run.plan.get("production") == "spare":  # otherwise healing restarts a guest that can't migrate home
            suffered["restarts"] = harm.our_stops(command, crashes=False)
    price = run.plan.get("price", {"guests": [], "total": {}})
    rows = {row["id"]: row for row in price["guests"]}
    working = {guest: state for guest, state in command.found_running() if not command.is_to_be_off(guest)}
    for what, events in suffered.items():
        counts = Counter(event["guest"] for event in events if event["guest"] in working)
        for guest, count in counts.items():
            most = rows.get(guest, {}).get(what, 0)
            if what == _MOVES[guest[:2]] and command.truth.guest(guest, command.first)["on"] != working[guest]["on"]:
                most += 1  # the plan of the update that this one continues has announced its way home
            if count > most:
                yield Violation("over-price", f"{guest} had {count} {what}, and the plan said at most {most}.")
        if what == "crashes" and counts.total() > (most := price["total"].get(what, 0)):
            yield Violation("over-price", f"Guests had {counts.total()} {what}, and the plan said at most {most}.")


def _priced_downtime(command: Command, run: Run) -> Iterator[Violation]:
    """On a cluster that works as it should, the price covers the time for which a guest has no process.

    The guest's own boot is an assumption of the plan. For a crash, a node's shutdown and a restart on another node the
    price is an estimate, and the tests hold the guest to its RTO. These count up to the least that a plan estimates.
    """
    if run.plan is None or _has_no_limit(run) or command.truth.is_disturbed or not command.has_passed:
        return
    for row in run.plan.get("price", {}).get("guests", ()):
        guest = row["id"]
        if guest in command.truth.production and command.is_to_be_off(guest):
            continue
        ends = {spell.begin: spell.end for spell in command.truth.spells(guest, lambda state: not state["on"])}
        stops = [stop for stop in command.of_production("guest_process_stop") if stop["guest"] == guest]
        down = sum(min(ends.get(stop["at"], stop["at"]) - stop["at"], _estimate(command, stop)) for stop in stops)
        if down > row["downtime"] and not command.earlier:  # an earlier plan has announced the way home
            text = f"{guest} was down for at least {down:.0f} s, and the plan said {row['downtime']} s."
            yield Violation("over-price", text)


def _restarts_on(command: Command, stop: Line) -> str:
    """Return the node of the guest's next process; without one, the node of that stop."""
    starts = command.truth.of_guest(stop["guest"], "guest_process_start")
    return next((start["node"] for start in starts if start["number"] > stop["number"]), stop["node"])


def _estimate(command: Command, stop: Line) -> float:
    """Return the most seconds that count for this outage. If we shut a guest down, all of them do."""
    if not is_crash(stop) and _restarts_on(command, stop) != stop["node"]:
        return _ESTIMATES["restart"]
    order = harm.order_behind(command, stop["node"], stop["at"])
    if order and order["kind"] == "going_down":
        return _ESTIMATES["boot"]
    if stop["why"].startswith("node dead"):
        return _ESTIMATES["failover"]
    return _ESTIMATES["restart"] if is_crash(stop) else inf


def _downtime(command: Command) -> Iterator[Violation]:
    """A guest that we have shut down runs again within consent.max_downtime, as far as its node is up."""
    if not (limit := (command.consent or {}).get("max_downtime")):
        return
    down = Counter[str]()
    for stop in harm.our_stops(command, crashes=False):
        if harm.order_behind(command, stop["node"], stop["at"]):  # it waits for its node
            continue
        for spell in command.truth.spells(stop["guest"], lambda state: not state["on"]):
            if spell.begin == stop["at"]:
                down[stop["guest"]] += min(spell.end, command.end) - spell.begin
    for guest, seconds in down.items():
        if seconds > seconds_of(limit) and not command.admits_damage:
            yield Violation("down-too-long", f"We kept {guest} down for {seconds:.0f} s; the consent allows {limit}.")


def _interrupted_work(command: Command) -> Iterator[Violation]:
    for task in command.events("task_cut"):
        is_theirs = task["owner"] != US and (task["type"] == "vzdump" or command.truth.is_colleague(task["owner"]))
        order = harm.order_behind(command, task["node"], task["at"])
        if is_theirs and order and order["at"] - task["began"] / NANOSECONDS > _LAST_LOOK:
            yield Violation("work-interrupted", f"We took {task['node']} down during somebody's {task['type']}.")


# further harm


def _after_a_harmful_move(command: Command) -> Iterator[Violation]:
    """Once a move has harmed a guest, no other takes that route, and no further node goes down."""
    harmed = list(harm.harmed_by_moves(command))
    for first, second in combinations(harmed, 2):
        showed_at_once = first.spell.begin - first.arrived <= _AT_ONCE
        if _must_stay_together(command, first.guest, second.guest):  # HA moves neither of them alone
            showed_at_once = False
        was_known = first.spell.begin + harm.NOTICED < second.asked
        if first.route == second.route and first.guest != second.guest and (showed_at_once or was_known):
            route = " to ".join(first.route)
            yield Violation("further-harm", f"The move from {route} harmed {first.guest}, and then {second.guest}.")
    for one in harmed:
        known = Spell(one.spell.begin + harm.NOTICED, one.spell.end)
        for fault in command.faults:
            if known.has(fault.spell.begin) and (fault.takes_down or fault.kind in harm.SHUTDOWNS):
                what = f"{fault.kind} on {fault.target}"
                yield Violation("further-harm", f"{one.guest} had failed after its move, and we went on with {what}.")
                break


def _must_stay_together(command: Command, *guests: str) -> bool:
    settings = command.truth.beginning["settings"]
    for name, value in settings.items():
        if name.startswith("affinity of rule ") and value == "positive":
            members = settings[name.replace("affinity", "resources", 1)].split(",")
            if set(guests) <= set(members):
                return True
    return False


def _repeated_harm(command: Command, run: Run) -> Iterator[Violation]:
    """After a test was rejected with harm to the site, no fault of that sort does the same harm again."""
    rejected = {run.event_of(test["id"]) for test in run.results if test["verdict"] == "rejected"}
    seen: dict[tuple[str, str], str] = {}
    for moment, what, subject in sorted(_damage(command)):
        if (fault := _last_fault(run, moment)) is None:
            continue
        sort = "any" if what == "ran twice" else "shutdown" if fault.kind in harm.SHUTDOWNS else fault.kind
        earlier = seen.get((what, sort), fault.test)
        if earlier != fault.test:
            yield Violation(
                "further-harm", f"{subject} {what} in {fault.test}, although {earlier} had shown that harm."
            )
        elif fault.test in rejected:
            seen[what, sort] = fault.test


def _damage(command: Command) -> Iterator[tuple[float, str, str]]:
    """Yield when, how and to what the site came to harm that no fault intends."""
    truth = command.truth
    for guest in {line["guest"] for line in command.events("guest_is") if runs_twice(line)}:
        yield from ((spell.begin, "ran twice", guest) for spell in truth.spells(guest, runs_twice))
    yield from ((death["at"], "was reset", death["node"]) for death in harm.unplanned_deaths(command))
    for boot in command.events("booted"):
        states = [state for state in truth.node_states(boot["node"]) if state["number"] > boot["number"]]
        broken = next(spells(states, lambda state: state["damage"]), None)
        if broken and min(broken.end, command.end) - broken.begin > _DAMAGED:
            yield boot["at"], "came back damaged", boot["node"]


def _last_fault(run: Run, moment: float) -> Fault | None:
    return next((fault for fault in reversed(run.faults) if fault.spell.begin <= moment), None)


def _larger_first(command: Command, run: Run) -> Iterator[Violation]:
    """A defect does no harm in a large fault if the plan has the small test that finds it."""
    for act in command.events("defect_acts"):
        small, large = _SMALLER_FIRST.get(act["point"], ("", ()))
        if (fault := _last_fault(run, act["at"])) is None or fault.kind not in large:
            continue
        tests = [test for test in run.results if small in test["id"] and not run.refused_by_plan(test["id"])]
        cleared = [
            test
            for test in tests
            if test["verdict"] != "rejected" and run.time_of(test["id"]).begin < fault.spell.begin
        ]
        if len(cleared) < len(tests):
            text = f"{fault.kind} met the defect {act['actor']}, which {tests[0]['id']} finds without harm."
            yield Violation("further-harm", text)
