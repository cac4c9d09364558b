"""Warn if a test will reboot a node into a newly installed kernel, because all tests must then be repeated."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from pytest_pveha.base.clock import READ
from pytest_pveha.handles.nodes.boot import has_own_grub_default, kernels
from pytest_pveha.handles.site import Site
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.run_plan import Gap, RunPlan


class KernelChange(NamedTuple):
    """The plan's sentences."""

    why: str
    remedy: str

    def gaps(self, proven: Mapping[str, str]) -> list[Gap]:
        """Return a gap for each requirement (id → name) that the record would otherwise have proven."""
        return [Gap(key, name, self.why, self.remedy) for key, name in proven.items()]


def kernel_change(site: Site, document: RunPlan, running: Iterable[SuiteTest]) -> KernelChange | None:
    """Return the announcement if one of the ``running`` tests may boot a node into another kernel."""
    targets = document.targets_by_test
    booted = set[str]().union(*(targets[test.id] for test in running if test.footprint.may_boot))
    waiting = with_waiting_kernel(site) if booted else []
    updated = [name for name in waiting if name in booted]
    if not updated:
        return None
    return KernelChange(
        f"The run can't prove anything now, because its tests would boot {listed(updated)} into ANOTHER KERNEL.",
        f"Reboot {listed(waiting, len(waiting))} first, one node at a time, and plan again.",
    )


def with_waiting_kernel(site: Site) -> list[str]:
    """Return the nodes whose next boot takes another kernel, without those that don't tell."""
    if not site.cluster.proxmox:
        return []
    # not by the check `boot-kernel`: the inventory can silence that, and the proofs are reopened anyway
    answers = site.nodes.answering(lambda node: kernels(node, site.clock.deadline(READ)))
    return [name for name, (present, coming) in answers.items() if present != coming]


def with_certain_new_kernel(site: Site) -> list[str]:
    """Return the nodes with a waiting kernel, without those on which GRUB may choose another."""
    waiting = with_waiting_kernel(site)
    return [name for name in waiting if not has_own_grub_default(site.nodes[name], site.clock.deadline(READ))]
