"""Follows the tasks that our requests have begun, in the replies that the run reads anyway. It sends nothing."""

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import unquote

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.cluster.tasks import RecentTask, parse_task
from pytest_pveha.handles.json_reply import JsonObject, some_rows
from pytest_pveha.handles.wire.pve_api import QUEUED, TASK_STARTED
from pytest_pveha.handles.wire.transcript import Call
from pytest_pveha.terms.tasks import ASK_TO_MOVE, MIGRATIONS
from pytest_pveha.terms.who_changed import SLACK

_LOG_LINES = 10
_TASKS = re.compile(r"GET /(?:cluster|nodes/[^/]+)/tasks(?: |$)")
_LOG = re.compile(r"GET /nodes/[^/]+/tasks/(?P<upid>[^/]+)/log")
_HA_GUEST = re.compile(r"/cluster/ha/resources/(?:\w+:)?(?P<number>\d+)/")


@dataclass(frozen=True, slots=True)
class FailureLog:
    """The last lines of a failed task's log."""

    upid: str
    lines: tuple[str, ...]


class OurTasks:
    """The tasks that we started, and the migrations that HA or a node started because we asked for them."""

    def __init__(self) -> None:
        self.unended: dict[str, Instant] = {}
        """Each task whose end we haven't seen → when we asked for it."""
        self._queued: dict[str, Instant] = {}
        """Guest number → when we asked HA or a node to migrate it."""
        self._ended: set[str] = set()
        self._lacking_log: set[str] = set()

    def expect_migration(self, number: str, since: Instant) -> None:
        """Count the next migration of the guest with that number as ours."""
        self._queued[number] = since

    def learn(self, call: Call) -> list[RecentTask | FailureLog]:
        """Follow our Proxmox tasks through an API call that has ended, and return what it newly shows.

        A call that starts a task, or has HA queue a migration, is remembered. A list of tasks gives those of ours that
        have ended. A failed task's log gives its last lines, once.
        """
        if call.protocol != "api" or call.failed:
            return []
        if call.result == TASK_STARTED:
            self.unended[str(call.value)] = call.began
        elif call.result == QUEUED and (guest := _HA_GUEST.search(unquote(call.request))):
            self.expect_migration(guest["number"], call.began)
        news: list[RecentTask | FailureLog] = []
        with suppress(ProtocolError):  # the caller reports a malformed reply
            if (self.unended or self._queued) and _TASKS.match(call.request):
                news += self._newly_ended(call)
            elif (log := _LOG.match(call.request)) and (upid := unquote(log["upid"])) in self._lacking_log:
                self._lacking_log -= {upid}
                rows = some_rows(call.value, call.request)[-_LOG_LINES:]
                news.append(FailureLog(upid, tuple(row.word("t", "") for row in rows)))
        return news

    def _newly_ended(self, call: Call) -> Iterator[RecentTask]:
        """Yield our tasks that this list of tasks shows as ended for the first time, and stop following them.

        A migration that we expect becomes one of our tasks when it first appears.
        """
        tasks = map(parse_task, filter(self._may_be_ours, some_rows(call.value, call.request)))
        # within one second, HA's request comes before the migration that it queues
        for task in sorted(tasks, key=lambda task: (task.began, task.type != ASK_TO_MOVE)):
            if self._is_expected(task):
                self.unended[task.upid] = self._queued.pop(task.id)
            if task.upid not in self.unended or task.took is None:
                continue
            asked = self.unended.pop(task.upid)
            self._ended.add(task.upid)
            if task.error:
                self._lacking_log.add(task.upid)
            elif task.type == ASK_TO_MOVE:  # it has only queued the migration
                self.expect_migration(task.id, asked)
            yield task

    def _may_be_ours(self, row: JsonObject) -> bool:
        """Return whether we follow that task, or it is a migration that we may still follow. There are hundreds."""
        upid = row.word("upid", "")
        return upid in self.unended or (upid not in self._ended and row.word("type") in MIGRATIONS)

    def _is_expected(self, task: RecentTask) -> bool:
        if task.type not in MIGRATIONS or task.id not in self._queued or task.upid in self._ended:
            return False
        return task.began * SECOND >= self._queued[task.id].utc - SLACK
