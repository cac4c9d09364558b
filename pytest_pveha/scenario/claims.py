"""Claims: what a test wants its measures to show. The judge reads them from the journal when the test is over."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from math import isfinite

from pytest_pveha.base.errors import NoProxmox, UsageError
from pytest_pveha.inventory import parse_duration
from pytest_pveha.judge import Measure
from pytest_pveha.judge.outages import OUTAGE_MEASURES
from pytest_pveha.judge.own_measures import origin
from pytest_pveha.judge.registry import MEASURES, UNWATCHED
from pytest_pveha.logbook.kinds import ClaimLine, Note
from pytest_pveha.observe.audits import CLUSTER
from pytest_pveha.observe.observer import Observer
from pytest_pveha.scenario.objectives import UNSET, Default, Objective, Unset
from pytest_pveha.terms.guest_id import GuestId

PER_SECOND = {"s": 1, "ms": 1000}


class Claims:
    """The claims of one test."""

    def __init__(self, observer: Observer, begin: Callable[[], None] = lambda: None) -> None:
        """``begin`` is called before the first claim."""
        self._observer = observer
        self._begin = begin
        self._begun = False
        self.only_for = ""
        """In an event: the guest whose test alone judges the claims that are made now."""

    def claim(
        self,
        measure: Measure,
        *,
        at_most: Objective | float | str | None = None,
        at_least: Objective | float | str | None = None,
        none: bool = False,
    ) -> None:
        """Claim that the measure meets the objective, for each of its guests. The judge decides when the test ends."""
        if none:
            self._claim(measure, "none", 0.0)
        elif at_least is not None:
            self._claim(measure, "at_least", at_least)
        else:
            self._claim(measure, "at_most", at_most)

    def _claim(self, measure: Measure, op: str, limit: Objective | float | str | None) -> None:
        """Write the claim to the journal, or a note if the measure doesn't apply. The first claim calls ``begin``.

        Args:
            op: ``at_most``, ``at_least`` or ``none``.
            limit: a number, a duration, or an objective of which each guest's tier has its own.

        Raises:
            UsageError: there is no objective, or the measure has no guest whose tier could have it.
        """
        objective = _limit(measure, op, limit)
        if not self._begun:
            self._begin()
        self._begun = True
        if objective is None:
            raise UsageError("a claim needs at_most, at_least or none=True")
        if not measure.applies:
            Note(f"{measure.measure} is not claimed: out of the inventory's scope").write_to(self._observer.write)
            return
        for part, part_op, value in self._provable(measure, op, objective):
            self._write(part, part_op, value, in_test=_is_written_in_test(measure, limit))

    def _write(self, measure: Measure, op: str, objective: Objective | float, *, in_test: bool) -> None:
        """Write a claim for each guest of the measure, with its tier's objective; a single one if it has no guest."""
        defined_in = origin(measure.measure)
        for guest in measure.guests or (None,):
            # an ``Objective`` has a limit for each tier, so only a guest turns it into a number
            value: Objective | float | None = objective
            if isinstance(objective, Objective) and guest:
                value = objective.of(guest)
            if isinstance(value, Objective) and UNWATCHED in measure.params:
                value = None  # the site has nothing that could be measured
            if isinstance(value, Objective):
                raise UsageError(f"{measure.measure} is of no guest, so it has no tier's objective; give a number")
            ClaimLine(
                measure=measure.measure,
                subject=guest.sid if guest else measure.subject,
                params=measure.params,
                op=op,
                objective=None if isinstance(value, Unset) else value,
                unit=measure.unit,
                default=isinstance(value, Default),
                reported=isinstance(value, Unset),
                package=defined_in.get("package", ""),
                module=defined_in.get("module", ""),
                limit_in_test=in_test,
                only_for=self.only_for,
            ).write_to(self._observer.write)

    def _provable(
        self, measure: Measure, op: str, objective: Objective | float
    ) -> Iterator[tuple[Measure, str, Objective | float]]:
        """Yield the claim's parts as (measure, op, objective): normally just the claim itself.

        On a site without Proxmox VE, whatever needs it becomes a part that is marked as not watched, with the reason.
        """
        if self._observer.site.cluster.proxmox or UNWATCHED in measure.params:
            yield measure, op, objective
            return
        unwatched = {UNWATCHED: str(NoProxmox())}
        if not MEASURES[measure.measure].without_proxmox:
            yield replace(measure, params={**measure.params, **unwatched}), op, objective
            return
        # the measure "violations" counts failed audits, so split off the audits that need Proxmox VE
        audits = measure.params["audits"] if measure.measure == "violations" else ()
        need_proxmox = {audit.name for audit in CLUSTER if audit.of_proxmox}
        if unprovable := [name for name in audits if name in need_proxmox]:
            unwatched_part = replace(measure, subject=", ".join(unprovable), params={"audits": unprovable, **unwatched})
            yield unwatched_part, "none", 0.0
            provable = [name for name in audits if name not in need_proxmox]
            measure = replace(measure, params={**measure.params, "audits": provable})
        yield measure, op, objective


def with_downtime_of_vms(measure: Measure) -> list[Measure]:
    """Replace the VMs' ``recovery_time`` with their ``downtime``, because the former would include the migration."""
    vms = tuple(guest for guest in measure.guests if GuestId.of(guest.sid).is_vm)
    if measure.measure != "recovery_time" or not vms:
        return [measure]
    parts = [replace(measure, measure="downtime", guests=vms)]
    if containers := tuple(guest for guest in measure.guests if guest not in vms):
        parts.append(replace(measure, guests=containers))
    return parts


def _is_written_in_test(measure: Measure, limit: object) -> bool:
    """Return whether the test itself gives the limit, instead of the inventory. Counts and zero never count.

    We tell by the type: the inventory gives no texts or ints, and its limits for outages are never plain floats.
    """
    if measure.unit == "count" or limit == 0:
        return False
    if type(limit) is float:
        return measure.measure in OUTAGE_MEASURES
    return isinstance(limit, str | int)


def _limit(measure: Measure, argument: str, given: object) -> Objective | float | None:
    """Return a claim's limit in the measure's unit. A duration may be a text, such as ``"3 min"``."""
    if given is None and measure.measure == "restore_time":  # `objectives.restore_rto` of a site that promises none
        return UNSET
    if given is None or isinstance(given, Objective):
        return given
    if isinstance(given, int | float) and not isinstance(given, bool) and isfinite(given):
        return given
    if measure.unit not in PER_SECOND:
        raise UsageError(f"{argument}={given!r}: {measure.measure} is no duration, so give a number")
    if not isinstance(given, str):
        raise UsageError(f'{argument}={given!r}: give a duration such as "3 min", a number or an objective')
    try:
        return parse_duration(given) * PER_SECOND[measure.unit]
    except ValueError as error:
        raise UsageError(f"{argument}={given!r}: {error}") from None
