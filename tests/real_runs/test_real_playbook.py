"""``pveha update`` with a real ``ansible-playbook`` on Proxmox VE 9.2.11 agrees with an independent record.

playbook/ has journals of a0ffc022. The playbook switches maintenance on, waits for an empty ``qm list``, upgrades,
reboots, and switches maintenance off. playbook/truth.txt has each change of the nodes' QEMU processes, of the
connections to their watchdog-mux, and of dpkg's records, read from outside of the nodes every 1.5 s.
"""

import lzma
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.journal import read
from pytest_pveha.terms.versions import version_numbers

HERE = Path(__file__).with_name("playbook")
GOOD = "e9fd846f"
"""It installs pve-ha-manager 5.2.1 and qemu-server 9.2.7."""
BROKEN = "c22c8014"
CONTINUED = "7eae7cd0"
"""It installs a qemu-server that starts no VM, and is continued without a repair. The consent has no network trial."""
NODES = ("pve1", "pve2", "pve3")


@cache
def verdict(name):
    with TemporaryDirectory() as folder:
        path = Path(folder) / "journal.jsonl"
        path.write_bytes(lzma.decompress((HERE / f"{name}.jsonl.xz").read_bytes()))
        return judge(read(path)).to_json()


def states(name):
    """Yield all that the independent record knows after each of its lines during that run."""
    known = {}
    judged = verdict(name)
    for line in (HERE / "truth.txt").read_text().splitlines():
        at, subject, what, value = line.split()
        known[subject, what] = value
        if judged["started"] < at < judged["finished"] and ("pve3", "qemu-server") in known:
            yield dict(known)


def moves(name):
    """Yield each production VM that came to another node, with qemu-server's versions on its source and its target."""
    places = {}
    for state in states(name):
        for node in NODES:
            for vm in {"101", "102", "103"}.intersection(state[node, "guests"].split(",")):
                source = places.setdefault(vm, node)
                if vm not in state[source, "guests"].split(","):
                    places[vm] = node
                    yield vm, version_numbers(state[source, "qemu-server"]), version_numbers(state[node, "qemu-server"])


@pytest.mark.slow
def test_the_update_is_accepted_with_the_versions_that_dpkg_has():
    judged = verdict(GOOD)
    (first, *_, last) = states(GOOD)
    assert judged["verdict"] == "accepted (partial, test guests)"
    assert [(row["node"], row["state"]) for row in judged["updated_nodes"]] == [(node, "done") for node in NODES]
    for row in judged["updated_nodes"]:
        for package in ("pve-ha-manager", "qemu-server"):
            assert row["before"][package] == first[row["node"], package]
            assert row["after"][package] == last[row["node"], package] != row["before"][package]
    assert [row["node"] for row in judged["updated_nodes"] if "the fence" in row["proof"]] == ["pve3"]


@pytest.mark.parametrize("name", [BROKEN, CONTINUED])
def test_a_node_that_starts_no_vm_stops_the_update_and_gets_no_guest_back(name):
    judged = verdict(name)
    (*_, last) = states(name)
    assert judged["verdict"] == "rejected"
    assert [row["state"] for row in judged["updated_nodes"]] == ["unproven", "waiting", "waiting"]
    assert [last[node, "qemu-server"] for node in NODES] == ["9.2.8", "9.2.7", "9.2.7"]
    assert [last[node, "guests"] for node in NODES] == ["none", "101,102,103", "none"]


@pytest.mark.parametrize(("name", "updated"), [(GOOD, NODES), (BROKEN, ["pve1"]), (CONTINUED, ["pve1"])])
def test_a_node_has_no_guest_and_no_armed_watchdog_while_the_playbook_runs(name, updated):
    seen = {
        (node, state[node, "guests"], state[node, "watchdog-clients"])
        for state in states(name)
        for node in NODES
        if state[node, "playbook"] == "runs"
    }
    assert seen == {(node, "none", clients) for node in updated for clients in ("0", "no-mux")}


@pytest.mark.parametrize(("name", "count"), [(GOOD, 6), (BROKEN, 1)])
def test_each_migration_is_reported_and_none_goes_to_older_software(name, count):
    true = list(moves(name))
    assert len(true) == count == sum(row["migrations"] for row in verdict(name)["stops"])
    assert all(target >= source for _, source, target in true)
