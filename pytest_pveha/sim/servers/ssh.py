"""SSH on every node: one authorised key, commands only, each in a thread that may wait in site time.

One event loop in one thread serves all nodes. Keepalives and login timeouts are off, because they would run in real
time.
"""

import asyncio
import contextlib
import re
import shlex
import socket
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from logging import getLogger
from typing import Any

import asyncssh
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from pytest_pveha.sim.servers.commands import COMMANDS
from pytest_pveha.sim.servers.ports import TcpPort
from pytest_pveha.sim.servers.shell import Result, Shell
from pytest_pveha.sim.servers.shell_syntax import is_whole
from pytest_pveha.sim.thread_access import Gone, WorldGate

log = getLogger(__name__)

USER = "root"
SUDOER = "pveha"
"""A second user, who may run everything through sudo. Commands without sudo are not played for this user."""
_SUDO = r"sudo(?: -\S+)* "
_ONWARD = re.compile(rf"(?:{_SUDO})?ssh .*? root@(?P<host>\S+) (?P<line>sh|'sh .*')")
"""A shell on another node."""
_READS_LINES = re.compile(rf"(?:{_SUDO})?sh(?: -c 'perl .* \|\| exec sh')?")
"""A shell that reads its commands. The nodes have no Perl."""
_INPUT_SECONDS = 30.0
"""Real seconds within which a client's input ends, or counts as endless."""
_IGNORE = 2
"""The number of a message that the peer drops (RFC 4253 §11.2)."""
_KEX = ("curve25519-sha256", "curve25519-sha256@libssh.org", "ecdh-sha2-nistp256")


class SshServers:
    """The SSH servers of a site's nodes.

    Args:
        ports: each node's; its names are the nodes served.
        host_keys: each node's own.
        authorized: the only key that may log in.
    """

    def __init__(
        self,
        gate: WorldGate,
        ports: Mapping[str, TcpPort],
        host_keys: Mapping[str, Ed25519PrivateKey],
        authorized: Ed25519PublicKey,
    ) -> None:
        self._gate = gate
        self.ports = dict(ports)
        self._host_keys = {name: _host_key(host_keys[name]) for name in self.ports}
        self._authorized = asyncssh.import_public_key(
            authorized.public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH)
        )
        self._loop = asyncio.new_event_loop()
        self._threads: list[threading.Thread] = []

    def start(self) -> None:
        """Start to serve every node's port."""
        self._spawn(self._run_loop, "ssh-loop")
        for name, port in self.ports.items():
            self._spawn(partial(self._accept, name, port), f"ssh-{name}")

    def close(self) -> None:
        """Close the ports, reset their connections and end the loop."""
        for port in self.ports.values():
            port.close()
        if self._threads:
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._threads[0].join(10)

    def _spawn(self, target: Callable[[], None], name: str) -> None:
        thread = threading.Thread(target=target, name=name, daemon=True)
        self._threads.append(thread)
        thread.start()

    def _run_loop(self) -> None:
        asyncio.set_event_loop(self._loop)
        try:
            self._loop.run_forever()
        finally:
            for task in asyncio.all_tasks(self._loop):
                task.cancel()
            self._loop.run_until_complete(asyncio.sleep(0))
            self._loop.run_until_complete(self._loop.shutdown_asyncgens())
            self._loop.close()

    def _accept(self, name: str, port: TcpPort) -> None:
        while (sock := port.accept()) is not None:
            with contextlib.suppress(RuntimeError):  # the loop has just been closed
                asyncio.run_coroutine_threadsafe(self._serve(name, port, sock), self._loop)

    async def _serve(self, name: str, port: TcpPort, sock: socket.socket) -> None:
        """One connection, from handshake to end."""

        async def command(process: asyncssh.SSHServerProcess[str]) -> None:
            await self._command(name, sock, process)

        connection = None
        try:
            connection = await asyncssh.run_server(
                sock,
                server_factory=lambda: _Server(self._authorized),
                process_factory=command,
                server_host_keys=[self._host_keys[name]],
                kex_algs=_KEX,
                encryption_algs=("aes128-gcm@openssh.com",),
                login_timeout=0,
                keepalive_interval=0,
                allow_scp=False,
                agent_forwarding=False,
                x11_forwarding=False,
                line_editor=False,
                encoding="utf-8",
            )
            _send_no_filler(connection)
            await connection.wait_closed()
        except (OSError, asyncssh.Error) as error:
            log.debug("%s: SSH connection ended: %s", name, error)
            if connection is None:
                note_missing_login(self._gate, name)
        finally:
            port.forget(sock)

    async def _command(self, name: str, sock: socket.socket, process: asyncssh.SSHServerProcess[str]) -> None:
        line = process.command
        if line is None:
            process.stderr.write("This account runs commands only.\n")
            process.exit(1)
            return
        if process.get_extra_info("username") != USER and not re.match(f"(?:exec )?{_SUDO}", line):
            process.stderr.write("Permission denied\n")
            process.exit(1)
            return
        if onward := _ONWARD.fullmatch(line):
            reached = await self._result(Shell(self._gate, name, COMMANDS, sock), f"ssh root@{onward['host']} hostname")
            if reached is None:
                return
            if reached.status:
                process.stderr.write(reached.err)
                process.exit(reached.status)
                return
            name = reached.out.strip()
            line = " ".join(shlex.split(onward["line"]))
        if _READS_LINES.fullmatch(line):
            await self._lines(name, sock, process)
            return

        def read() -> str | None:
            reading = asyncio.run_coroutine_threadsafe(process.stdin.read(), self._loop)
            try:
                return reading.result(_INPUT_SECONDS)
            except TimeoutError:
                reading.cancel()
                return None
            except OSError, asyncssh.Error:
                raise Gone from None

        result = await self._result(Shell(self._gate, name, COMMANDS, sock, read), line)
        if result is None:
            return  # nobody listens, or the node is dead: no exit status, no end
        process.stdout.write(result.out)
        process.stderr.write(result.err)
        process.exit(result.status)

    async def _lines(self, name: str, sock: socket.socket, process: asyncssh.SSHServerProcess[str]) -> None:
        """A shell that reads its commands line by line, until nobody writes any more."""
        text = ""
        status = 0
        with contextlib.suppress(OSError, asyncssh.Error):  # the client is gone
            while line := await process.stdin.readline():
                text += line
                if not is_whole(text):
                    continue
                result = await self._result(Shell(self._gate, name, COMMANDS, sock), text)
                if result is None:
                    return
                with _at_once(sock):
                    process.stdout.write(result.out)
                    process.stderr.write(result.err)
                text = ""
                status = result.status
            process.exit(status)

    async def _result(self, shell: Shell, line: str) -> Result | None:
        """Return the line's result; None if the client or the node is gone."""
        result = _outcome(lambda: shell.begin(line))
        return await self._in_thread(result) if callable(result) else result

    async def _in_thread(self, work: Callable[[], Result]) -> Result | None:
        """The outcome of ``work`` in a daemon thread of its own, as many as there are commands that take time."""
        future: asyncio.Future[Result | None] = self._loop.create_future()

        def settle(result: Result | None) -> None:
            if not future.done():
                future.set_result(result)

        def run() -> None:
            result = _outcome(work)
            with contextlib.suppress(RuntimeError):  # the loop has been closed meanwhile
                self._loop.call_soon_threadsafe(settle, result)

        threading.Thread(target=run, name="ssh-command", daemon=True).start()
        return await future


def note_missing_login(gate: WorldGate, node: str) -> None:
    """Tell the node's fail2ban, if it has one, that a connection has ended without a login."""
    if not gate.world.spec.fail2ban:
        return
    with contextlib.suppress(Gone), gate.acting() as world:
        if world.ssh_reachable(node):
            world.fail2ban.count(node)


def _send_no_filler(connection: asyncssh.SSHServerConnection) -> None:
    """Leave out the empty message that asyncssh sends before each packet. It doubles the work at both ends."""
    send = connection.send_packet

    def send_packet(pkttype: int, *args: bytes, handler: Any = None) -> None:
        if pkttype != _IGNORE:
            send(pkttype, *args, handler=handler)

    connection.send_packet = send_packet  # type: ignore[method-assign]


@contextmanager
def _at_once(sock: socket.socket) -> Iterator[None]:
    """Send all that is written in the context together, since each packet wakes the client (tcp(7), TCP_CORK)."""
    with contextlib.suppress(OSError):  # the client is gone
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
    yield
    with contextlib.suppress(OSError):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)


def _outcome[T](work: Callable[[], T]) -> T | Result | None:
    """Return what ``work`` returned; None if Gone."""
    try:
        return work()
    except Gone:
        return None
    except Exception:
        log.exception("a command failed inside the simulated shell")
        return Result(125, err="the simulated shell failed\n")


def _host_key(key: Ed25519PrivateKey) -> asyncssh.SSHKey:
    return asyncssh.import_private_key(
        key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH, serialization.NoEncryption())
    )


class _Server(asyncssh.SSHServer):
    """Lets root and the sudoer log in with the one key."""

    def __init__(self, authorized: asyncssh.SSHKey) -> None:
        self._authorized = authorized

    def begin_auth(self, username: str) -> bool:
        """Always asks for a key."""
        return True

    def public_key_auth_supported(self) -> bool:
        """Keys, and nothing else."""
        return True

    def validate_public_key(self, username: str, key: asyncssh.SSHKey) -> bool:
        """Only the one key, only for these users."""
        return username in (USER, SUDOER) and key.public_data == self._authorized.public_data
