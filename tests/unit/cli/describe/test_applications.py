"""``pveha init`` writes a probe of an application only if that has worked from this machine."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.cli.describe import applications, guest_blocks
from pytest_pveha.cli.describe.applications import Proposal, proposal
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.guest_blocks import MOST_COMMANDS, affordable
from pytest_pveha.handles.guests.application import Page

CLOCK = LiveClock()
HOST = "127.0.0.1"


@pytest.fixture
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The only folder with programs."""
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(applications, "QUICK", 30)
    return tmp_path


def install(folder: Path, name: str, script: str) -> None:
    (folder / name).write_text(f"#!/bin/sh\n{script}\n")
    (folder / name).chmod(0o755)


def proposed(*ports: int) -> Proposal | None:
    return proposal([(port, (HOST, port)) for port in ports], CLOCK)


def test_a_missing_program_is_only_advice(programs: Path) -> None:
    found = proposed(5432)
    assert found is not None
    assert "postgresql-client" in found.but


def test_the_first_application_that_answers_is_taken(programs: Path) -> None:
    install(programs, "redis-cli", "echo NOAUTH Authentication required.")
    install(programs, "dig", "exit 0")
    found = proposed(5432, 6379, 389, 53)
    assert found is not None
    assert (found.application, found.but) == ("DNS", "")
    assert f"@{HOST}" in found.probe["command"]["run"]


def test_an_application_that_answers_only_once_gets_no_probe(programs: Path) -> None:
    install(programs, "pg_isready", f"[ ! -e {programs}/asked ] && : >{programs}/asked")
    assert proposed(5432) is None


@pytest.mark.parametrize(
    ("statuses", "keys"),
    [((200, 200), {}), ((302, 302), {"expect": 302}), ((200, 429), None), ((401, 401), None), ((503, 503), None)],
)
def test_a_page_needs_a_steady_status_without_an_error(
    statuses: tuple[int, int], keys: dict[str, int] | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers: Iterator[int] = iter(statuses)
    monkeypatch.setattr(Page, "status", lambda *_: next(answers))
    found = proposed(443)
    assert (found and found.probe) == (None if keys is None else {"http": {"url": f"https://{HOST}:443/", **keys}})


def test_too_many_commands_would_overload_this_machine() -> None:
    one = Proposal("PostgreSQL", (HOST, 5432), {"command": {}})
    kept = affordable({f"vm:{number}": one for number in range(100, 102 + MOST_COMMANDS)})
    assert [not found.but for found in kept.values()] == [True] * MOST_COMMANDS + [False] * 2


@pytest.mark.parametrize(
    ("port", "program", "kinds"), [(5432, "pg_isready", "tcp command"), (3306, "mysqladmin", "command")]
)
def test_mysql_gets_no_bare_connections_because_it_blocks_their_sender(
    port: int, program: str, kinds: str, programs: Path
) -> None:
    install(programs, program, "exit 0")
    draft = Draft()
    guest_blocks._probes(None, draft, "ct:101", [HOST], (HOST, port), proposed(port))
    assert [kind for probe in draft.get("guests", "ct:101", "probes") for kind in probe] == [*kinds.split(), "agent"]
