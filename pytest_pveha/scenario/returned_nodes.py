"""Whether the nodes are the same after a test: they have their memory and CPUs, and their LRMs work."""

from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from pytest_pveha.base.errors import CantTell, NotMet, SiteError
from pytest_pveha.observe.answer import Answer, cant_tell, unless, yes
from pytest_pveha.observe.condition import Condition, ask, wait_until
from pytest_pveha.observe.observer import Observer, note_unobserved
from pytest_pveha.readiness.after_each_test import EVERY
from pytest_pveha.terms.finding import define

MIB = 1 << 20

RESERVED = 512 * MIB
SHARE = 0.02
"""Bytes, plus a share of all, by which a node's memory may shrink in a boot. MemTotal lacks what the firmware and the
kernel reserve (proc(5)), such as for a crash kernel. One module of 32 is more than that."""

REPORTS = 180.0
"""Seconds in which pvestatd reports a node's size, and an LRM its services. Each does so every ten seconds."""

SMALLER: Final = define(
    "node-lacks-hardware",
    "{subject} came back with {missing}",
    "Check the BMC's event log and the firmware settings of {subject} for disabled memory modules or CPUs",
)
LRM_IDLE: Final = define(
    "lrm-not-working",
    "the LRM of {subject} doesn't confirm its guests ({guests}), so it may not start any",
    "Run “journalctl -u pve-ha-lrm” on {subject}",
)


@dataclass(frozen=True, slots=True)
class NodeSize:
    """A node's bytes of memory, and its number of CPUs."""

    memory: int
    cpus: int

    def lacks(self, before: NodeSize) -> list[str]:
        """Return in words the memory and CPUs that the node has lost since ``before``.

        A small loss of memory doesn't count, because firmware and kernel may reserve another amount at each boot.
        """
        missing = []
        if before.memory - self.memory > RESERVED + SHARE * before.memory:
            missing.append(f"{self.memory // MIB} MiB of memory instead of {before.memory // MIB}")
        if self.cpus < before.cpus:
            missing.append(f"{self.cpus} CPUs instead of {before.cpus}")
        return missing


class SameNodes:
    """Remembers each node's size from before its last boot."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._boots = observer.last_boot_ids()
        self._sizes: dict[str, NodeSize] = {}
        with suppress(SiteError):  # ``after_test`` lists those nodes as not proven
            self._sizes = read_sizes(observer)

    def after_test(self) -> Answer:
        """Say whether each node that has booted still has its memory and CPUs, and whether the LRMs work.

        The present boot ids and sizes become the baseline for the next test.
        """
        observer, old_boots, self._boots = self._observer, self._boots, self._observer.last_boot_ids()
        if not observer.site.cluster.proxmox:
            return yes("nothing is compared without Proxmox VE")
        booted = [name for name, boot_id in self._boots.items() if boot_id != old_boots[name]]
        old_sizes = {name: self._sizes.pop(name) for name in booted if name in self._sizes}
        for name in (name for name in booted if name not in old_sizes):
            note_unobserved(
                observer, f"memory and CPUs of {name} after its boot", "the cluster didn't report them before"
            )

        def read_new_sizes(observer: Observer) -> Answer:
            present_sizes = read_sizes(observer) if booted else {}
            self._sizes |= present_sizes
            unknown = [name for name in old_sizes if name not in present_sizes]
            return cant_tell(f"the cluster doesn't report the size of {', '.join(unknown)}") if unknown else yes("")

        findings = []
        if (size_answer := self._wait(Condition("the nodes report their size", read_new_sizes))).verdict != "yes":
            findings.append(
                SMALLER.unknown("we can't tell whether the nodes have their memory and CPUs", "", size_answer.saw)
            )
        for name, size in old_sizes.items():
            if name in self._sizes and (missing := self._sizes[name].lacks(size)):
                findings.append(SMALLER(name, missing=missing))
        lrm_answer = self._wait(Condition("the LRMs have confirmed their services", _confirmed))
        findings += lrm_answer.found(LRM_IDLE, "Every LRM confirms its guests")
        return unless(findings, yes("each node that booted has its memory and CPUs, and the LRMs work"))

    def _wait(self, condition: Condition) -> Answer:
        """Wait up to ``REPORTS`` seconds for the condition, and return its last answer instead of raising."""
        answers = [ask(condition.ask, self._observer)]

        def again(observer: Observer) -> Answer:
            answers.append(ask(condition.ask, observer))
            return answers[-1]

        if answers[-1].verdict != "yes":
            with suppress(NotMet, CantTell):
                wait_until(Condition(condition.name, again), REPORTS, self._observer, every=EVERY)
        return answers[-1]


def read_sizes(observer: Observer) -> dict[str, NodeSize]:
    """Return the size of each node that is online and has reported it."""
    cluster = observer.site.cluster
    if not cluster.proxmox:
        return {}
    memory = cluster.memory()
    cpus = cluster.processors()
    return {name: NodeSize(total, cpus[name]) for name, (total, _) in memory.items() if total and cpus.get(name)}


def _confirmed(observer: Observer) -> Answer:
    """Check that an LRM has answered for each started guest of the inventory.

    A live migration needs nothing from the target's LRM, so a guest may run under one that would never start it. The
    master drops a service's flag ``running`` at each change of state, and sets it when the LRM reports success
    (pve-ha-manager 5.2, Manager.pm, change_service_state and next_state_started).
    """
    site = observer.site
    services = site.cluster.manager().services
    waiting: dict[str, list[str]] = {}
    for sid, row in sorted(services.items()):
        if sid in site.guests.sids and row.state == "started" and not row.running:
            waiting.setdefault(row.node, []).append(sid)
    return unless([LRM_IDLE(node, guests=sids) for node, sids in waiting.items()], yes("they have"))
