"""Pages and echoes of real servers on this machine: what is an answer, what is none, and what is not known."""

import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.handles.guests.application import Host, Page
from pytest_pveha.observe.watchers import applications
from pytest_pveha.observe.watchers.applications import EchoProbe, PageProbe
from pytest_pveha.sim.servers.certs import Authority
from tests.support.closed_ports import closed_port
from tests.support.fake_site import fake_observer

OBSERVER = fake_observer(clock=LiveClock())


@contextmanager
def serving(answer: bytes | None, context: ssl.SSLContext | None = None) -> Iterator[tuple[int, list[bytes]]]:
    """A port that says this to whoever asks, and hangs up; None: it says nothing. And what it was asked."""
    asked: list[bytes] = []
    with socket.create_server(("127.0.0.1", 0)) as server:

        def serve() -> None:
            try:
                sock, _ = server.accept()
                with context.wrap_socket(sock, server_side=True) if context else sock as talking:
                    asked.append(talking.recv(4096))
                    if answer is None:
                        talking.recv(1)
                    else:
                        talking.sendall(answer)
            except OSError:
                return  # hung up

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield server.getsockname()[1], asked
        server.shutdown(socket.SHUT_RDWR)
        thread.join()


def asked(port: int, scheme: str = "http", expect: int = 200) -> tuple[str, str]:
    """What a probe of a page there says."""
    page = Page(f"{scheme}://127.0.0.1:{port}/health?deep=1", expect)
    return PageProbe(OBSERVER, "vm:101", page, 1).ask()


def test_a_page_is_asked_for_by_its_name_at_a_new_address() -> None:
    """The server may have several sites."""
    with serving(b"HTTP/1.1 200 OK\r\n\r\n") as (port, said):
        page = Page(f"http://127.0.0.9:{port}/", 200, {"127.0.0.9": "127.0.0.1"})
        assert PageProbe(OBSERVER, "vm:101", page, 1).ask() == ("good", "")
    assert f"Host: 127.0.0.9:{port}" in said[0].decode()


def test_the_expected_status_is_an_answer() -> None:
    """Asked for by the whole path, over a connection that is not used again."""
    with serving(b"HTTP/1.1 204 No Content\r\n\r\n") as (port, said):
        assert asked(port, expect=204) == ("good", "")
    request = said[0].decode()
    assert request.startswith("GET /health?deep=1 HTTP/1.1\r\n")
    assert f"\r\nHost: 127.0.0.1:{port}\r\n" in request
    assert "\r\nConnection: close\r\n" in request


@pytest.mark.parametrize(
    ("answer", "saw"),
    [
        (b"HTTP/1.1 503 Service Unavailable\r\n\r\n", "HTTP 503"),
        (b"HTTP/1.1 302 Found\r\nLocation: /login\r\n\r\n", "HTTP 302"),
        (b"SSH-2.0-OpenSSH_9.2\r\n", "speaks no http: BadStatusLine"),
        (b"", "without response"),
    ],
    ids=["error", "elsewhere", "ssh", "hangs-up"],
)
def test_anything_else_is_none(answer: bytes, saw: str) -> None:
    """The port is open, and still nobody is served."""
    with serving(answer) as (port, _):
        told, why = asked(port)
    assert told == "bad"
    assert saw in why


def test_silence_ends_at_the_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    """Who accepts and says nothing holds nobody up."""
    monkeypatch.setattr(applications, "APPLICATION_TIMEOUT", 0.2)
    with serving(None) as (port, _):
        assert asked(port) == ("bad", "no answer")


def test_a_closed_port_is_no_answer() -> None:
    """Nobody listens there."""
    assert asked(closed_port()) == ("bad", "Connection refused")


def test_whose_certificate_it_is_does_not_matter(tmp_path: Path) -> None:
    """One of nobody's authority will do: no secret is sent there."""
    context = Authority("nobody").issue("shop").server_context(tmp_path)
    with serving(b"HTTP/1.1 200 OK\r\n\r\n", context) as (port, _):
        assert asked(port, "https") == ("good", "")
    with serving(b"HTTP/1.1 400 Bad Request\r\n\r\n") as (port, _):
        told, why = asked(port, "https")
    assert told == "bad"
    assert "speaks no https" in why


def test_a_name_that_leads_nowhere_is_unknown() -> None:
    """That says nothing of the guest."""
    told, why = PageProbe(OBSERVER, "vm:101", Page("http://nowhere.invalid/", 200), 1).ask()
    assert (told, why) == ("unknown", "no address of nowhere.invalid yet")


@pytest.mark.parametrize(
    ("code", "said", "told"),
    [
        (0, "", ("good", "")),
        (1, "", ("bad", "")),
        (2, "ping: connect: Network is unreachable", ("unknown", "ping cannot ask 192.0.2.1: ping: connect: Network")),
    ],
    ids=["answered", "silent", "no-way"],
)
def test_an_echo_by_what_ping_ends_with(
    code: int, said: str, told: tuple[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """None, and an answer, and that it could not ask, are three things."""
    words = tmp_path / "words"
    program = tmp_path / "ping"
    program.write_text(f'#!/bin/sh\nprintf "%s\\n" "$*" >{words}\necho "{said}" >&2\nexit {code}\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    answer, why = EchoProbe(OBSERVER, "vm:101", Host("192.0.2.1")).ask()
    assert (answer, why[: len(told[1])]) == told
    assert words.read_text() == "-n -q -c 1 -W 3 -- 192.0.2.1\n"


def test_without_ping_it_is_unknown(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """And said what to install."""
    monkeypatch.setenv("PATH", str(tmp_path))
    answer, why = EchoProbe(OBSERVER, "vm:101", Host("192.0.2.1")).ask()
    assert answer == "unknown"
    assert why.endswith("install iputils-ping")


@pytest.mark.parametrize(("body", "answer"), [("Größe 42", "good"), ("Back soon", "bad")])
def test_a_page_must_contain_its_text(body: str, answer: str) -> None:
    with serving(f"HTTP/1.1 200 OK\r\n\r\n<p>{body}</p>".encode()) as (port, _):
        page = Page(f"http://127.0.0.1:{port}/", 200, contains="Größe")
        assert PageProbe(OBSERVER, "vm:101", page, 1).ask()[0] == answer


def test_a_page_has_its_own_timeout() -> None:
    with serving(None) as (port, _):
        began = OBSERVER.site.clock.deadline(applications.APPLICATION_TIMEOUT)
        page = Page(f"http://127.0.0.1:{port}/", 200, timeout=0.1)
        assert PageProbe(OBSERVER, "vm:101", page, 1).ask() == ("bad", "no answer")
        assert not began.expired()
