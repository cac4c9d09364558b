"""What the interlock cannot be told it refuses; and what it says of sites that changed after the gate was passed."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Any

import pytest
import whole_run
from refusing import Meanwhile, Refused, Unfit, Wish, by_hand, cut, refuses, typed, without_ssh

from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.faults.fault import QuorumLoss, Reach, Restoring
from pytest_pveha.faults.safety.interlock import RULES
from pytest_pveha.handles.site import Site
from tests.mutants import test_planted_defects as defects
from tests.mutants.test_refusals import REFUSED, restored
from tests.storage_sites import ISCSI, STORAGES

DEVICE: dict[str, Any] = {"quorum_device": {"host": "10.99.9.9", "algorithm": "ffsplit"}}
BACKED_UP: dict[str, Any] = {
    "backup": {"storage": "pbs1", "restore": {"ids": [9000, 9009], "storage": "local-lvm"}},
}


def nodes(count: int) -> dict[str, Any]:
    """That many nodes, each in a room of its own, and the guests of the shipped site."""
    return {
        "nodes": {f"pve{number}": {"room": f"r{number}"} for number in range(1, count + 1)},
        "guests": [{"id": f"vm:{100 + number}", "tier": "gold"} for number in range(1, 4)],
    }


def beside(fault: Reach, *standing: Reach) -> Wish:
    """What a fault would take away beside others, which are said to be in force."""

    def wish(faults: Faults, site: Site) -> AbstractContextManager[None]:
        faults.run._injection._guard.interlock(fault, standing)
        return nullcontext()

    return wish


def both(*mishaps: Meanwhile) -> Meanwhile:
    """One after the other, and taken back in turn."""

    @contextmanager
    def happening(site: Site) -> Iterator[None]:
        with mishaps[0](site):
            if mishaps[1:]:
                with both(*mishaps[1:])(site):
                    yield
            else:
                yield

    return happening


def stopped(node: str, unit: str, wait: float = 15) -> Meanwhile:
    """Somebody stops that daemon there for a while."""
    return by_hand(node, ("systemctl", "stop", unit), ("systemctl", "start", unit), wait=wait)


def unreachable(port: int, *nodes: str) -> Meanwhile:
    """Somebody's firewall lets these nodes reach no machine's port of that number."""
    chain = f"chain out {{ type filter hook output priority 0; tcp dport {port} counter drop; }}"

    @contextmanager
    def filtered(site: Site) -> Iterator[None]:
        for node in nodes:
            site.nodes[node].act(site.clock.deadline(10), "nft", "-f", "-", input=f"table inet office {{ {chain}; }}\n")
        site.clock.sleep(30)
        yield
        for node in nodes:
            typed(site, node, "nft", "delete", "table", "inet", "office")
        site.clock.sleep(60)

    return filtered


def copy(volume: str = "", storage: str = "local-lvm") -> Wish:
    """A copy of vm:101, made from that volume, else from its newest backup; what is chosen was looked at already."""

    def wish(faults: Faults, site: Site) -> AbstractContextManager[None]:
        assert site.backups is not None
        newest = site.backups.of("vm:101", "pve1", site.clock.deadline(10))[0]
        restoring = Restoring("vm:101", "vm:9000", "pve1", storage, volume or newest.volume, newest.size, 1)
        return beside(Reach(frozenset(), costs_membership=False, restoring=restoring))(faults, site)

    return wish


SITES = {
    "Ceph": Unfit({"ceph": {}}, {}),
    "two and a device": Unfit(
        {**nodes(2), **DEVICE},
        {
            "guests": [],
        },
    ),
    "five and a device": Unfit({**nodes(5), **DEVICE}, {"guests": [], "token_coefficient": 650}),
    "two": Unfit(nodes(2), {"guests": []}),
    "encrypted": Unfit(BACKED_UP, {"backup": {"encrypted": True}}),
    "on iSCSI": Unfit({**STORAGES, **BACKED_UP}, ISCSI),
    "installed anew": Unfit(BACKED_UP, {"defects": ["restore-key-missing"]}),
    "plain": Unfit(
        {},
        {
            "nodes": [{"name": "pve2", "missing_tools": ["printenv"]}],
            "rules": {"licence": {"affinity": "node", "guests": ["vm:101"], "nodes": {"pve1": 1}, "strict": True}},
        },
    ),
}

UNTOLD = {
    "OSDs of which nobody can ask": Refused(
        "Ceph",
        "stoppable",
        cut("pve1"),
        r"Ceph: whether OSDs 0 1 of pve1 may stop cannot be told: no other node answered `ceph osd ok-to-stop`",
        meanwhile=without_ssh("pve2", "pve3"),
    ),
    "maps that nobody tells": Refused(
        "Ceph",
        "room",
        cut("pve1"),
        r"Ceph: its maps could not be read, so it cannot be told what would be left",
        meanwhile=without_ssh("pve1", "pve2", "pve3"),
    ),
    "the last copies": Refused(
        "Ceph",
        "clean",
        beside(Reach(frozenset({"pve2"})), Reach(frozenset({"pve1"}))),
        r"Ceph: with what is broken already \(.+\), what would be left does not suffice: ",
        meanwhile=both(stopped("pve1", "ceph-osd@0"), stopped("pve1", "ceph-osd@1")),
    ),
    "clocks that cannot be read": Refused(
        "Ceph",
        "clocks",
        cut("pve1"),
        r"clocks: that of pve2 could not be read; repair SSH to it",
        meanwhile=without_ssh("pve2"),
    ),
    "a configuration that cannot be read": Refused(
        "Ceph",
        "config",
        cut("pve1"),
        r"corosync\.conf: that of pve2 could not be read; repair SSH to it",
        meanwhile=without_ssh("pve2"),
    ),
    "no configuration to compare with": Refused(
        "plain",
        "config",
        cut("pve1"),
        r"corosync\.conf: the cluster's copy could not be read, so it cannot be told",
        meanwhile=without_ssh("pve1", "pve2", "pve3"),
    ),
    "votes that nobody counts": Refused(
        "plain",
        "enough",
        cut("pve1"),
        r"votes: no node says what it counts, so it cannot be told what would be left",
        meanwhile=without_ssh("pve1", "pve2", "pve3"),
    ),
    "a cluster without quorum": Refused(
        "two",
        "enough",
        cut("pve1"),
        r"the cluster is not quorate now \(1 of 2 votes\)",
        meanwhile=both(stopped("pve1", "pveproxy"), stopped("pve1", "corosync")),
    ),
    "a device that is needed": Refused(
        "two and a device",
        "enough",
        beside(Reach(frozenset(), costs_membership=False, quorum=QuorumLoss(device=True))),
        r"votes: 1 are left without the quorum device's, and 2 are needed",
        meanwhile=both(stopped("pve1", "pveproxy"), stopped("pve1", "corosync")),
    ),
    "a device that is waited for": Refused(
        "five and a device",
        "membership_time",
        cut("pve1"),
        r"membership: 2\.2 × token [\d.]+ s \+ 10 s \+ 30 s \(a qdevice is configured and not connected\) = 5\d\.\d s",
        meanwhile=unreachable(5403, *(f"pve{number}" for number in range(1, 6))),
    ),
    "a way that is not told": Refused(
        "plain",
        "way",
        cut("pve1"),
        r"way: pve2 did not tell from where it sees us come, so what is on our way is not",
    ),
    "a guest that may run nowhere else": Refused(
        "plain",
        "memory",
        cut("pve1"),
        r"rules: vm:101 of pve1 may run on none of the survivors \(pve2, pve3\), so HA could not recover it",
    ),
    "a key that is gone": Refused(
        "installed anew",
        "restorable",
        restored("vm:101"),
        r"key: pbs1:\S+ is encrypted, and pve\d has no key \(/etc/pve/priv/storage\): without it no backup can be read",
        "guest-restored",
    ),
    "a key that cannot be looked for": Refused(
        "encrypted",
        "restorable",
        copy(),
        r"key: whether the cluster has the key of pbs1:\S+ cannot be told; repair SSH to pve\d",
        "guest-restored",
        meanwhile=without_ssh("pve1", "pve2", "pve3"),
    ),
    "a backup that is gone": Refused(
        "encrypted",
        "restorable",
        copy("pbs1:backup/vm/101/2001-01-01T00:00:00Z"),
        r"backup: pbs1:backup/vm/101/2001-01-01T00:00:00Z is not to be seen any more",
        "guest-restored",
    ),
    "a storage that does not say how full it is": Refused(
        "on iSCSI",
        "space",
        copy(storage="vault"),
        r"space: how full storage vault is cannot be told on pve1; is it active there\?",
        "guest-restored",
    ),
}


@pytest.mark.parametrize("site", SITES)
def test_what_cannot_be_told_is_not_broken(site: str) -> None:
    """Each wish is refused by the rule that is about it, in its words; nothing was planned and nothing injected."""
    with whole_run.place() as here:
        refuses(here, SITES[site], {name: each for name, each in UNTOLD.items() if each.site == site})


RULE_NAMES = {rule.__name__ for rule in RULES}


# --- none is left out -------------------------------------------------------------------------------------------------

ENOUGH = 20
"""So many characters of an objection's own words are enough to know it by."""
ELSEWHERE = {
    "is known to ±": "tests/unit/faults/test_interlock.py",
    "whether it is armed cannot be told": "tests/unit/faults/test_interlock.py",
}
"""Words that no simulated site provokes: its SSH is never slow, and its HA manager always says whether it is armed."""


def objections() -> dict[tuple[str, int], str]:
    """Every text with which a rule of the interlock objects, by its file and line; a NUL for each part filled in."""
    found = {}
    for file in sorted((whole_run.ROOT / "pytest_pveha" / "faults" / "safety" / "objections").glob("*.py")):
        rules = [each for each in ast.parse(file.read_text()).body if getattr(each, "name", "") in RULE_NAMES]
        for answer in (node for rule in rules for node in ast.walk(rule) if isinstance(node, ast.Return)):
            texts = [answer.value.body, answer.value.orelse] if isinstance(answer.value, ast.IfExp) else [answer.value]
            for text in texts:
                parts = text.values if isinstance(text, ast.JoinedStr) else [text]
                words = [str(part.value) if isinstance(part, ast.Constant) else "\0" for part in parts]
                if len("".join(words)) > ENOUGH:
                    found[file.name, answer.lineno] = "".join(words)
    return found


def is_shown(text: str, words: str) -> bool:
    """Whether those words, which may leave something out, are the objection's, part for part."""
    at = known = 0
    for part in text.split("\0"):
        found = words.find(part, at)
        if found < 0:  # they end, or leave something out, within it
            begun = (size for size in range(len(part), 0, -1) if part[:size] in words[at:])
            return known + next(begun, 0) >= ENOUGH
        at, known = found + len(part), known + len(part)
    return True


def test_every_objection_is_shown_by_a_running_site() -> None:
    """Not each rule alone: each of its texts."""
    examples = [*REFUSED.values(), *UNTOLD.values(), *defects.REFUSED.values()]
    words = [re.sub(r"\\(.)", r"\1", each.words if isinstance(each, Refused) else each.cause) for each in examples]
    texts = objections().values()
    assert len(texts) > 40
    unshown = [text for text in texts if not any(is_shown(text, example) for example in words)]
    assert [text for text in unshown if not any(known in text for known in ELSEWHERE)] == []
    assert all(any(known in text for text in unshown) for known in ELSEWHERE)
