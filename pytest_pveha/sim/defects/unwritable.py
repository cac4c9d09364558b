"""Planted defects of guests that start again after a crash and answer, but can't write."""

from collections.abc import Callable

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, GuestProcess

_TEST = "suites/nodes/test_hang.py::test_hang_of_one_node[other-1]"


def _started_anew(site: Site) -> Callable[[Guest], bool]:
    """Return a function that tells whether a guest was started since the site began."""
    started: set[int] = set()
    site.on("guest_started", lambda guest, node, seconds: started.add(guest.vmid))
    return lambda guest: guest.vmid in started


@defect(
    "the root disk of a guest that crashed is mounted read-only",
    "the journal of its file system was damaged by the crash, and `errors=remount-ro` took it away from writers",
    caught_by=_TEST,
    verdict="rejected",
    finds="guest-cannot-write",
    naming=("Read-only",),
    site="canaries",
)
def read_only_after_crash(site: Site) -> None:
    crashed = _started_anew(site)
    site.replace("guest_disk_error", lambda error, guest: "Read-only file system" if crashed(guest) else error)


@defect(
    "the disk of a guest that crashed is full",
    "its storage is thin, and the other node's copy of the pool has no space left",
    caught_by=_TEST,
    verdict="rejected",
    finds="guest-cannot-write",
    naming=("No space left on device",),
    site="canaries",
    long=True,
)
def full_guest_disk_after_crash(site: Site) -> None:
    crashed = _started_anew(site)
    site.replace("guest_disk_error", lambda error, guest: "No space left on device" if crashed(guest) else error)


@defect(
    "the writes of a guest that crashed hang for ever, while it reads and answers",
    "the storage still keeps the dead node's lock on its disk",
    caught_by=_TEST,
    verdict="rejected",
    finds="guest-cannot-write",
    site="canaries",
    long=True,
)
def writes_hang_after_crash(site: Site) -> None:
    crashed = _started_anew(site)

    def hang(spans: list[tuple[int, int | None]], guest: Guest, process: GuestProcess) -> list[tuple[int, int | None]]:
        return [*spans, (process.started_at, None)] if crashed(guest) else spans

    site.replace("write_stalls", hang)
