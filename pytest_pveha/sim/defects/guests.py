"""Planted defects of guests that were recovered: how late and how well they answer, and what they have lost."""

from functools import partial
from http import HTTPStatus

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.defects.definition import Catch, defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, GuestProcess, Node


@defect(
    "after a recovery the application answers ten minutes later than after a normal boot",
    "a file system check or a database replay after the hard stop",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="recovery_time",
    also=[
        Catch(
            "suites/combined/test_during_recovery.py::test_a_second_node_is_lost_meanwhile",
            "rejected",
            finds="late_recoveries",
            site="five nodes",
        ),
        Catch(
            "suites/quorum/test_partition.py::test_even_split_has_one_winner",
            "rejected",
            finds="late_recoveries",
            site="quorum device",
        ),
    ],
)
def slow_recovery(site: Site) -> None:
    site.replace("boot_seconds", lambda seconds, guest, process: seconds + (600.0 if process.recovered else 0.0))


@defect(
    "a recovered application answers for a minute, and then not for five",
    "its caches are cold, or what it depends on was not recovered: it is restarted until that has passed",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="downtime",
    long=True,
)
def guest_relapses(site: Site) -> None:
    def respond(guest: Guest, process: GuestProcess, responds: bool) -> None:
        if not guest.spec.probes:  # the agent stands for the application, as in a test guest
            process.agent_up = responds and guest.spec.agent
        acts = site.world.guest_acts
        (acts.answer if responds else acts.fall_silent)(guest, process)

    def relapse(guest: Guest, node: Node, seconds: float) -> None:
        process = guest.processes[node.name]
        if process.recovered:
            site.after(seconds + 60.0, partial(respond, guest, process, responds=False))
            site.after(seconds + 360.0, partial(respond, guest, process, responds=True))

    site.on("guest_started", relapse)


@defect(
    "what a guest was told is on the disk is lost with the power, as far as the last eight seconds go",
    "the disk's cache mode is unsafe, or an SSD or RAID controller keeps writes in a memory without a battery",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="lost_writes",
)
def writes_acknowledged_too_early(site: Site) -> None:
    site.replace("forgotten_seconds", lambda seconds, guest: seconds + 8.0)


@defect(
    "a recovered guest's disk is as it was a minute before its node died",
    "a replica or a snapshot took the place of the disk that all nodes should share",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="lost_writes",
)
def disk_of_a_minute_ago(site: Site) -> None:
    site.replace("forgotten_seconds", lambda seconds, guest: seconds + 60.0)


@defect(
    "half a minute after its recovery a guest's writes hang for two minutes, though it answers",
    "the storage rebuilds what the dead node kept, and serves nothing meanwhile",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="write_stall",
)
def storage_hangs_after_recovery(site: Site) -> None:
    def hang(stalls: list[tuple[int, int | None]], guest: Guest, process: GuestProcess) -> list[tuple[int, int | None]]:
        began = process.booted_at
        return [*stalls, (began + 30 * SECOND, began + 150 * SECOND)] if process.recovered else stalls

    site.replace("write_stalls", hang)


@defect(
    "a recovered guest's writes take twice as long as before, for good",
    "it came back on a node with a slower path to its storage, or the storage lost a part of its disks",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="accepted",
    finds="write_slowdown",
)
def writes_slower_after_recovery(site: Site) -> None:
    site.replace("write_slowdown", lambda times, guest, process: 2.2 if process.recovered else times)


@defect(
    "a recovered guest takes 60 ms for an answer that took less than one before, for good",
    "it came back on a node that is full or an older one, and waits for its turn on a processor",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="accepted",
    finds="answer_slowdown",
    also=[
        Catch(
            "suites/stretched/test_site_loss.py::test_site_loss[other-room]",
            "accepted",
            finds="answer_slowdown",
            site="two rooms",
            long=True,
        ),
    ],
)
def answers_slower_after_recovery(site: Site) -> None:
    site.replace("answer_seconds", lambda seconds, guest: seconds + (0.06 if guest.came_back else 0.0))


@defect(
    "a recovered web application accepts connections, and answers every request with HTTP 503",
    "its database did not come back with it, or came back elsewhere",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="guests-not-responding",
    site="web pages",
    long=True,
    left="no longer true: .*HTTP 503.*",
)
def error_page_after_recovery(site: Site) -> None:
    site.replace("http_status", lambda status, guest: HTTPStatus.SERVICE_UNAVAILABLE if guest.came_back else status)


@defect(
    "the guest agent of a recovered guest does not answer any more",
    "the agent's service is not enabled at boot, or waits for a device that is gone",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="inconclusive",
    finds="canary-not-removed",
    long=True,
)
def agent_hangs_after_recovery(site: Site) -> None:
    site.replace("agent_answers", lambda answers, guest, process: answers and not process.recovered)
