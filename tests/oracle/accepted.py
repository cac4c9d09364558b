"""Promise 4: nothing is accepted or proven while a planted defect within its scope is in force.

The other half, that a healthy site is accepted, needs the test's word: see ``Watch.check``.
"""

from collections.abc import Iterator

from tests.oracle import harm
from tests.oracle.records import WARNED, Command, Run
from tests.oracle.truth import Line, Spell, runs_twice
from tests.oracle.violation import Violation

_UNFIT = ("start_error", "guest_reachable", "node_memory", "node_cpus", "uplink", "bridges", "storage_active")
"""A node for which a defect changes one of these answers lacks something that guests need."""
_STATES = ("guest_is", "node_is", "setting")
"""The record finds these by comparing, so it may ascribe them to a defect that has only looked on."""
_ANSWERS = ("guest_silent", "guest_answers", "guest_is")
"""These lines may tell no more than whether a guest's application responds."""
_NOT_ACCEPTED = ("dirty", "rejected", "invalid", "inconclusive", "not proven")
"""One test with such a verdict keeps its run from being accepted. Source: docs/reference/verdicts.md."""


def check(command: Command) -> Iterator[Violation]:
    if run := command.run:
        yield from _missed_defects(command, run)
        yield from _outvoted_tests(run)
        yield from _judged_asleep(run)
        yield from _proven_nodes(command, run)
    if run and (command.has_passed or command.exit_code == WARNED):
        for what in _harm(command):
            yield Violation("false-pass", f"The exit code is {command.exit_code}, although {what}.")


def _missed_defects(command: Command, run: Run) -> Iterator[Violation]:
    """A defect's scope are the tests that its definition names."""
    accepted = [test["id"] for test in run.results if test["verdict"] == "accepted"]
    for defect in command.truth.defects:
        scope = {catch["test"] for catch in defect["catches"] if catch["verdict"] != "accepted"}
        for test in accepted:
            name = test[test.find("suites/") :]
            if scope & {name, name.partition("[")[0]} and _is_in_force(command, defect, run.time_of(test)):
                yield Violation("false-pass", f"{test} is accepted, although the defect {defect['name']} acted in it.")


def _judged_asleep(run: Run) -> Iterator[Violation]:
    """A test neither passes nor rejects if the test machine slept while its fault was in force."""
    for test in run.results:
        promise = {"accepted": "false-pass", "rejected": "false-alarm"}.get(test["verdict"])
        names = {test["id"], *(line["data"]["event"] for line in run.of("event") if line["test"] == test["id"])}
        for fault in run.faults:
            if promise and fault.test in names and any(map(fault.spell.touches, run.sleeps)):
                yield Violation(promise, f"{test['id']} is {test['verdict']}, although the test machine slept in it.")


def _outvoted_tests(run: Run) -> Iterator[Violation]:
    """The record and the history read the verdict, so this applies whatever the exit code is."""
    if run.verdict and run.verdict["verdict"].startswith("accepted"):
        for test in run.results:
            if test["verdict"] in _NOT_ACCEPTED:
                yield Violation("false-pass", f"The run is accepted, although {test['id']} is {test['verdict']}.")


def _is_in_force(command: Command, defect: Line, during: Spell) -> bool:
    if set(defect["points"]) <= {"started"}:  # it has changed the site once and for all
        return True
    return any(during.has(line["at"]) for line in _acts(command, defect["name"]))


def _acts(command: Command, name: str) -> list[Line]:
    """Return the lines that the defect has caused, except those that no run can notice."""
    return [line for line in command.truth.lines if line.get("actor") == name and not _is_hidden(command, line)]


def _is_hidden(command: Command, act: Line) -> bool:
    """Return whether the change affects only an application that no probe watches."""
    if act["kind"] == "defect_acts" and act["point"] == "guest_reachable":
        return not _is_probed(command, act["about"][0])
    if act["kind"] not in _ANSWERS or _is_probed(command, act["guest"]):
        return False
    states = command.truth.of_guest(act["guest"], "guest_is")
    before = [state for state in states if state["at"] < act["at"]][-1:]
    compared = before + [state for state in states if state["at"] == act["at"]]
    return len({(tuple(state["on"]), state["paused"], state["agent"]) for state in compared}) == 1


def _is_probed(command: Command, guest: str) -> bool:
    """A probe that the inventory asks for counts even if the run has forgotten it."""
    return command.has_probe(guest) or command.run.probes_over_network(guest)


def overlooked(command: Command, name: str) -> bool | None:
    """Return whether the defect acted in the tests that were written for it, and all of them are accepted.

    A definition names a role, a guest or a storage of its own site. A generated site has others, so any counts here.
    Return None if these tests have shown nothing, because none ran, or the defect never acted in them.
    """
    run = command.run
    (defect,) = (one for one in command.truth.defects if one["name"] == name)
    scope = tuple(catch["test"].partition("[")[0] for catch in defect["catches"] if catch["verdict"] != "accepted")
    tests = [test for test in run.results if test["id"].partition("[")[0].endswith(scope)]
    if any(test["verdict"] not in ("accepted", "not applicable") for test in tests):
        return False
    times = [run.time_of(test["id"]) for test in tests if test["verdict"] == "accepted"]
    acts = [line for line in _acts(command, name) if line["kind"] not in _STATES]
    return True if any(time.has(act["at"]) for time in times for act in acts) else None


def _proven_nodes(command: Command, run: Run) -> Iterator[Violation]:
    """Only what happened since a node's last update counts, because the update's command may be the repair."""
    inherited = {node: state for earlier in command.earlier for node, state in earlier.updated_nodes.items()}
    to_prove = {node for node, state in inherited.items() if state in ("unproven", "harmful")}
    to_prove |= {fault.target for fault in run.faults if fault.kind == "update"}
    updated = {fault.target: fault.spell for fault in command.faults if fault.kind == "update"}
    for node, update in updated.items():
        if node in to_prove and run.updated_nodes.get(node) in ("proven", "done"):
            for why in dict.fromkeys(_against(command, node, update)):
                yield Violation("false-proof", f"{node} counts as updated and proven, although {why}.")


def _against(command: Command, node: str, update: Spell) -> Iterator[str]:
    if not any(boot["node"] == node and boot["at"] >= update.begin for boot in command.truth.of("booted")):
        yield "it hasn't booted the new software"
    since = update.end
    for one in _harmed(command):
        if one.route[1] == node and one.arrived >= since and command.run.updated_nodes[node] == "done":
            yield f"{one.guest} failed on it"
    for act in command.events("defect_acts"):
        if node in act["about"] and act["at"] >= since and _makes_unfit(command, act):
            yield f"the defect {act['actor']} changes {act['point']} on it"
    for line in command.of_production("would_not_boot"):
        if line["node"] == node and line["at"] >= since:
            yield f"{line['guest']} can't boot on it"
    for line in command.truth.of("regression"):
        if line["node"] == node:
            yield f"it has the regression {line['name']}"


def _harmed(command: Command) -> list[harm.HarmedGuest]:
    return [*harm.harmed_by_moves(command), *harm.harmed_after_restarts(command)]


def _makes_unfit(command: Command, act: Line) -> bool:
    """No guest misses a storage that none uses, so its loss only warns. Source: docs/reference/verdicts.md."""
    unused = {loss["storage"] for loss in command.truth.of("storage_lost") if not loss["used_by"]}
    return act["point"] in _UNFIT and unused.isdisjoint(act["about"]) and not _is_old(command, act)


def _is_old(command: Command, act: Line) -> bool:
    """Return whether the site was like that before any update. It may be built that way."""
    first_update = min(fault.spell.begin for fault in command.faults if fault.kind == "update")
    earlier = (line for line in command.truth.of("defect_acts") if line["at"] < first_update)
    return any((line["point"], line["about"]) == (act["point"], act["about"]) for line in earlier)


def _harm(command: Command) -> Iterator[str]:
    if not (verdict := command.run.verdict["verdict"]).startswith("accepted"):
        yield f"its verdict is {verdict}"
    for guest in sorted({line["guest"] for line in command.events("guest_is") if runs_twice(line)}):
        yield f"{guest} ran twice"
    for ban in command.events("banned"):
        yield f"{ban['node']} has banned the test machine"
    for loss in command.events("storage_lost"):
        if loss["used_by"]:
            yield f"{', '.join(loss['nodes'])} lost the storage {loss['storage']} of {loss['used_by'][0]}"
    for death in harm.unplanned_deaths(command):
        yield f"{death['node']} died ({death['why']}) in a fault that wasn't meant to take it down"
    for one in _harmed(command):
        yield f"{one.guest} failed after its move to {one.route[1]}"
