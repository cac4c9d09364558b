"""How long a restore took until each mark, and how old the backup was."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, Protocol

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, at_least, between, seconds_up, sum_of
from pytest_pveha.judge.records import SECOND, TestFacts, integer, real, strings
from pytest_pveha.judge.registry import Definition, HasName, HasSid, Measure
from pytest_pveha.logbook.kinds import BootLine, ExpectLine
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.expectations import COPY_BOOTS
from pytest_pveha.terms.lists import listed

MIB: Final = 1 << 20
_WITH_SERVICES: Final = "with_services"
"""Claims before version 0.8 lack this parameter, and end with the copy's first response."""


def judge_restore_time(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds from the request for the guest's restore to the last of the claim's marks.

    A mark is a condition that the test waited for, such as "the copy runs". If one was missed, the result is only a
    lower bound. The remark has the time of each mark, and the throughput.

    If the last mark is the copy's first response, the time goes on until its services were back. They may have waited
    for machines that the copy lacks, so that raises no lower bound.

    Raises:
        Inconclusive: no restore was asked for, or a mark was neither met nor missed.
    """
    fault = next((fault for fault in test.faults if fault.restores == subject), None)
    if fault is None or fault.before is None:
        raise Inconclusive(f"no restore of {subject} was asked for")
    asked_low = fault.before  # the request was sent between ``before`` and ``after``
    asked_high = fault.before if fault.after is None else fault.after
    marks = strings(params.get("marks"))
    if not marks:
        raise Inconclusive("the claim names no mark")

    boot = next((line for line in reversed(test.boots) if line.of_copy and line.guest == subject), None)
    times: list[Measured] = []
    remarks = []
    for mark in marks:
        wait = _last_wait_for(test, mark)
        if wait.outcome == "not_met":
            # it took at least as long as the previous mark, or as the wait for the first one
            seconds = times[-1].low if times else wait.within or 0.0
            return at_least(round(seconds * SECOND))
        if wait.outcome != "met" or wait.low is None or wait.high is None:
            raise Inconclusive(f"whether {mark} could not be told")
        longest = max(0, wait.high - asked_low)
        shortest = max(0, wait.low - asked_high)
        if fault.params.get("is_shared"):  # we can't tell how much the other restores have slowed it down
            shortest = 0
        if times and boot and boot.alone_since:  # it has waited for other copies, which may also have slowed its boot
            longest = max(0, longest - boot.queued)
            shortest = round(times[0].low * SECOND)
        elif times and boot:  # it may have waited until we knew its original's ports
            longest = max(0, longest - boot.queued)
            shortest = max(0, shortest - boot.queued)
        times.append(between(min(shortest, longest), longest))
        remarks.append(f"{mark} after {seconds_up(longest):.1f} s")

    took = times[-1]
    ends_with_boot = params.get(_WITH_SERVICES) and _last_wait_for(test, marks[-1]).code == COPY_BOOTS
    if boot and ends_with_boot and not boot.afterwards:
        if why := _why_not_back(boot):
            took = replace(took, value=None, high=None, censored=True, lacks=why)
        else:
            latest = max(took.high or 0.0, seconds_up(max(0, boot.own_end - boot.queued - asked_low)))
            took = replace(took, value=latest, high=latest)
            remarks.append(f"its services are back after {latest:.1f} s")

    copied_by = _last_wait_for(test, marks[0]).high  # the first mark ends the copying
    if throughput := _throughput(real(fault.params.get("size")), asked_low, copied_by):
        remarks.append(throughput)
    if boot and boot.group and boot.group.copies > 1:
        remarks.append(f"it was one of {boot.group.copies} copies")
    return replace(took, about="; ".join(remarks))


def _why_not_back(boot: BootLine) -> str:
    """Return why the copy wasn't seen to offer what its original does, as a clause; empty if it was."""
    if boot.services and boot.services.lost_settings:
        return f"the copy of {boot.guest} didn't get {listed(boot.services.lost_settings)}"
    if not boot.ended:
        return f"the copy of {boot.guest} didn't finish its boot"
    if boot.services and boot.services.missing:
        return f"the copy of {boot.guest} came up without {listed(boot.services.missing)}"
    return ""


def _throughput(size: float | None, begin: int, end: int | None) -> str:
    """Return the speed at which ``size`` bytes were copied between two moments (mono ns); empty if it is unknown."""
    if not size or end is None or end <= begin:
        return ""
    seconds = (end - begin) / SECOND
    return f"{size / MIB / seconds:.0f} MiB/s"


@Definition(
    judge_restore_time,
    "s",
    above="restoring {subject} took {value} (objective: {objective})",
    remedy="Check the speed of the backup server, its network and the target storage, or use a live restore",
)
def restore_time(guest: HasSid, until: Iterable[HasName]) -> Measure:
    """Seconds from the request for a restore to the last of these marks; after ``answers_inside``, to its services."""
    return Measure(guests=(guest,), params={"marks": [mark.name for mark in until], _WITH_SERVICES: True})


def _last_wait_for(test: TestFacts, mark: str) -> ExpectLine:
    for expectation in reversed(test.expects):
        if expectation.condition == mark:
            return expectation
    raise Inconclusive(f"it was not looked whether {mark}")


class WholeTier(Protocol):
    """A tier's guests in start order, and the cluster's other guests."""

    @property
    def name(self) -> str: ...
    @property
    def guests(self) -> Sequence[HasSid]: ...
    @property
    def others(self) -> Sequence[int | None]:
        """The bytes of each other guest's newest backup; None if it has none."""


@dataclass(frozen=True, slots=True)
class TierRestore:
    """The restores of a tier's guests, one after the other."""

    took: Measured
    guests: int
    size: int
    """The bytes of their backups, as the storage lists them."""
    copying: float
    """The part of ``took`` in which data was restored. The rest is starts and boots."""
    others: int
    """How many other guests have a backup; ``others_size`` has the bytes."""
    others_size: int
    unsaved: int
    """How many other guests have none."""

    @property
    def throughput(self) -> float | None:
        """Bytes per second."""
        return self.size / self.copying if self.size > 0 and self.copying > 0 else None

    @property
    def estimate(self) -> float | None:
        """The seconds for all guests with a backup, if the others restore and boot as these did."""
        if self.throughput is None or self.took.value is None:
            return None
        boot = (self.took.value - self.copying) / self.guests
        return self.took.value + self.others_size / self.throughput + self.others * boot

    @property
    def remark(self) -> str:
        """Throughput and estimate in words; empty if they are unknown."""
        if self.throughput is None or self.estimate is None:
            return ""
        unsaved = f", without {self.unsaved} that have no backup" if self.unsaved else ""
        return (
            f"{self.throughput / MIB:.1f} MiB/s; estimate for all {self.guests + self.others} guests, not measured: "
            f"{length(self.estimate)}{unsaved}"
        )


def tier_restore(test: TestFacts, params: Mapping[str, Any]) -> TierRestore:
    """Add up the restores of the guests that the claim names.

    Raises:
        Inconclusive: one of them wasn't measured.
    """
    claims = {claim.subject: claim.params for claim in test.claims if "marks" in claim.params}
    sids = strings(params.get("guests"))
    if not sids:
        raise Inconclusive("the claim names no guest")
    whole_times = []
    copying = []
    for sid in sids:
        whole_times.append(judge_restore_time(test, sid, claims.get(sid, {})))
        # the first mark ends the copying; the others are about the start and the boot
        until_first_mark = judge_restore_time(test, sid, {"marks": strings(claims[sid]["marks"])[:1]})
        copying.append(until_first_mark.value or 0)
    sizes = [integer(fault.params.get("size")) or 0 for fault in test.faults if fault.restores in sids]

    def count(key: str) -> int:
        return max(0, integer(params.get(key)) or 0)

    took = replace(sum_of(whole_times), lacks="; ".join(time.lacks for time in whole_times if time.lacks))
    if any(claims[sid].get(_WITH_SERVICES) for sid in sids):
        took = replace(took, value=took.high)
    return TierRestore(
        took=took,
        guests=len(sids),
        size=sum(sizes),
        copying=sum(copying),
        others=count("others"),
        others_size=count("others_size"),
        unsaved=count("unsaved"),
    )


def judge_tier_restore_time(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the sum of the guests' restore times; the reason has throughput and estimate."""
    tier = tier_restore(test, params)
    return replace(tier.took, about=tier.remark)


@Definition(
    judge_tier_restore_time,
    "s",
    above="restoring all guests of tier {subject} took {value} (objective: {objective})",
    remedy="Check the speed of the backup server, its network and the target storage, or move large guests to a tier "
    "that can wait",
)
def tier_restore_time(tier: WholeTier) -> Measure:
    """How long the guests of a tier take to restore one after the other, in seconds. Each needs a ``restore_time``."""
    sizes = [size for size in tier.others if size is not None]
    others = {"others": len(sizes), "others_size": sum(sizes), "unsaved": len(tier.others) - len(sizes)}
    return Measure(subject=tier.name, params={"guests": [guest.sid for guest in tier.guests], **others})


def judge_backup_age(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many seconds old the newest backup was at the request for the restore.

    Raises:
        Inconclusive: nobody looked.
    """
    row = next((backup for backup in test.backups if backup.guest == subject), None)
    if row is None:
        raise Inconclusive(f"no backup of {subject} was looked for")
    low = row.least
    high = row.most
    if low > high:
        raise Inconclusive(f"how old the backup of {subject} is was not told")
    low = max(0.0, low)
    high = max(0.0, high)
    return Measured((low + high) / 2, low, high, "s", about=row.volume)


@Definition(
    judge_backup_age,
    "s",
    above="the newest backup of {subject} was {value} old, and a restore would lose all work since then "
    "(objective: {objective})",
    remedy="Read the log of the last backup job, and run the job more often",
)
def backup_age(guests: Iterable[HasSid]) -> Measure:
    """How old each guest's newest backup was when it was restored, in seconds."""
    return Measure(guests=tuple(guests))
