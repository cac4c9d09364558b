"""Reads from the simulator's own record for how long a struck run left its site broken."""

from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.observe.state.snapshot import Snapshot

AT_ONCE = 5.0
"""Seconds within which two nodes that were to reset the same one both do: it has hardly begun to boot."""


def trouble(truth: list[dict[str, Any]], found: Snapshot, *, placed: bool = True) -> list[str]:
    """What is not as it was found, by the site's own record of what really happened.

    Args:
        placed: whether each guest must be where it was; else that it runs once is enough.
    """
    power = dict.fromkeys(found.nodes, True)
    alive = dict.fromkeys(found.nodes, True)
    places = {int(sid.partition(":")[2]): [where.partition("@")[2]] for sid, where in found.guests.items()}
    homes = {vmid: list(where) for vmid, where in places.items()}
    silent: set[int] = set()
    copies: set[int] = set()
    members: list[int] = []
    for event in truth:
        kind = event["kind"]
        node = event.get("node")
        vmid = event.get("vmid", 0)
        if kind == "restore_begins":
            copies.add(vmid)
        elif kind == "guest_destroyed":
            copies.discard(vmid)
        if vmid and vmid not in places:  # a copy, which is there or is not
            continue
        if kind in ("power_on", "power_off"):
            power[node] = kind == "power_on"
        elif kind in ("booted", "dead"):
            alive[node] = kind == "booted"
        elif kind == "guest_process_start":
            places[vmid].append(node)
        elif kind == "guest_process_stop":
            places[vmid].remove(node)
        elif kind == "guest_migrated":
            places[vmid].remove(event["from"])
            places[vmid].append(node)
        elif kind == "guest_silent":
            silent.add(vmid)
        elif kind == "guest_answers":
            silent.discard(vmid)
        elif kind == "membership":
            members = event["members"]
    return [
        *(f"{osd} is {what}" for osd, what in _osds(truth).items() if what),
        *(f"{node} has no power" for node, on in power.items() if not on),
        *(f"{node} is dead" for node, up in alive.items() if not up),
        *([f"only {members} are members"] if members and len(members) < len(power) else []),
        *(
            f"{vmid} runs on {places[vmid]}, not on {homes[vmid]}"
            for vmid in places
            if (places[vmid] != homes[vmid] if placed else len(places[vmid]) != 1)
        ),
        *(f"{vmid} does not answer" for vmid in sorted(silent)),
        *(f"the copy {vmid} is there" for vmid in sorted(copies)),
    ]


def _osds(truth: list[dict[str, Any]]) -> dict[str, str]:
    """What is not as it was of Ceph: OSDs that are down or out, flags, scratch images, networks that are cut."""
    found: dict[str, str] = {}
    for event in truth:
        kind = event["kind"]
        if kind in ("osd_down", "osd_up"):
            found[f"osd.{event['osd']}"] = "down" if kind == "osd_down" else ""
        elif kind in ("osd_out", "osd_in"):
            found[f"the place of osd.{event['osd']}"] = "out" if kind == "osd_out" else ""
        elif kind == "ceph_flag":
            found[event["flag"]] = "set" if event["set"] else ""
        elif kind == "rbd_image":
            found[event["image"]] = "left" if event["exists"] else ""
        elif kind == "ceph_link":
            found[f"{event['node']}'s {event['network']} network"] = "" if event["up"] else "down"
    return found


def without_migrations(truth: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """The same without the pause that a live migration ends with: nobody but who counts milliseconds misses it."""
    left = []
    for number, event in enumerate(truth):
        if event["kind"] == "guest_silent":
            following = (later["kind"] for later in truth[number + 1 :] if later.get("vmid") == event["vmid"])
            if next(following, "") == "guest_migrated":
                continue
        left.append(event)
    return left


def undone_after(truth: list[dict[str, Any]], blow: int, found: Snapshot) -> float:
    """Site seconds from the blow until nothing was broken any more, for good; 0 where nothing was.

    A guest that HA took elsewhere runs: when somebody brings it home does not count.
    """
    truth = without_migrations(truth)
    bad = [
        number
        for number, event in enumerate(truth)
        if event["at"] >= blow and trouble(truth[: number + 1], found, placed=False)
    ]
    if not bad:
        return 0.0
    assert bad[-1] + 1 < len(truth), "it ended broken"
    return float(truth[bad[-1] + 1]["at"] - blow) / SECOND


def resets_too_many(truth: list[dict[str, Any]]) -> list[str]:
    """Nodes that were reset by a BMC while they were booting after such a reset: whoever heals, once is enough."""
    found = []
    booting = dict[str, int]()
    for event in truth:
        node = event.get("node", "")
        if event["kind"] == "booted":
            booting.pop(node, None)
        elif event["kind"] == "bmc_command" and event["command"] == "reset":
            since = (event["at"] - booting.setdefault(node, event["at"])) / SECOND
            found += [f"{node} was reset again {since:.0f} s after a reset"] * (since > AT_ONCE)
    return found
