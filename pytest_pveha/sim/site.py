"""The simulated site as one process: it owns the world, its time and its servers, and outlives the runs against it.

The runtime directory (0700) has everything a client needs: ``site.json`` with addresses, credential files and the
process id, and the scheduler's socket ``baton``. ``truth.jsonl`` says what really happened; only tests and benchmarks
read it.
"""

import contextlib
import json
import os
import secrets
import shlex
import socket
import ssl
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache, partial
from http import HTTPStatus
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from pytest_pveha.sim.forwards import HOST, forwards
from pytest_pveha.sim.hook_points import DefectError
from pytest_pveha.sim.monitoring import Monitoring
from pytest_pveha.sim.scheduler import Scheduled, Scheduler
from pytest_pveha.sim.servers.bmc import NodeBmc
from pytest_pveha.sim.servers.certs import Authority, of_guest
from pytest_pveha.sim.servers.https_api import ApiServer
from pytest_pveha.sim.servers.ipmi import BmcServer
from pytest_pveha.sim.servers.pbs_api import PbsServer
from pytest_pveha.sim.servers.ports import PortState, TcpPort, UdpPort
from pytest_pveha.sim.servers.programs import run_program
from pytest_pveha.sim.servers.proxy_certificates import OWN, ProxyCertificates
from pytest_pveha.sim.servers.redfish import RedfishServer
from pytest_pveha.sim.servers.redfish_vendors import VENDORS
from pytest_pveha.sim.spec import ServiceSpec, SiteSpec
from pytest_pveha.sim.timeline import Timeline
from pytest_pveha.sim.wiring import Wiring
from pytest_pveha.sim.world.bmcs import BmcLogin
from pytest_pveha.sim.world.clustered_service import ClusteredService
from pytest_pveha.sim.world.model import Certificate, Guest
from pytest_pveha.sim.world.network import API_PORT, SSH_PORT
from pytest_pveha.sim.world.rack_operator import OperatorAtWork
from pytest_pveha.sim.world.world import World

TOKEN_ID = "pveha@pve!run"
PBS_TOKEN_ID = "pveha@pbs!run"
BMC_USER = "pveha"


class Truth:
    """The site's own log of what really happened, and when."""

    def __init__(self, path: Path, timeline: Timeline) -> None:
        self._timeline = timeline
        self._file = path.open("w", encoding="utf-8")

    def __call__(self, kind: str, data: dict[str, Any]) -> None:
        self._file.write(json.dumps({"at": self._timeline.now, "kind": kind, **data}, sort_keys=True) + "\n")
        self._file.flush()

    def close(self) -> None:
        self._file.close()


class SiteGate:
    """The world and its time for server threads; see ``gate.WorldGate``."""

    def __init__(self, world: World, scheduler: Scheduler) -> None:
        self.world = world
        self._scheduler = scheduler

    @contextmanager
    def acting(self, sock: socket.socket | None = None, *, reads: bool = False) -> Iterator[World]:
        with self._scheduler.acting(sock, reads=reads):
            yield self.world

    def park(self, seconds: float, alone: Callable[[], None] | None = None) -> None:
        self._scheduler.park(seconds, alone)

    def book(self, seconds: float, alone: Callable[[], None] | None = None) -> Callable[[], None]:
        return self._scheduler.book(seconds, alone)


@dataclass(slots=True)
class _Watched:
    """A port, and the state that the world wants for it."""

    port: TcpPort | UdpPort
    wanted: Callable[[], PortState]
    keep: bool = False
    """Whether connections outlive their listener, as sshd's sessions do."""

    def refresh(self, unplugged: bool) -> None:
        """Follow the world; with the controller's cable unplugged every port is silent."""
        wanted = PortState.SILENT if unplugged else self.wanted()
        if wanted is self.port.state:
            return
        if wanted is PortState.SILENT:
            self.port.silence()
        elif wanted is PortState.REFUSING and isinstance(self.port, TcpPort):
            self.port.refuse(keep=self.keep)
        else:
            self.port.revive()


class SimulatedSite(Scheduled):
    """Every part of the site, built and listening."""

    def __init__(
        self,
        spec: SiteSpec,
        runtime: Path,
        *,
        speed: float | None = None,
        began: int | None = None,
        idle_limit: float | None = None,
        needed: Callable[[], bool] = lambda: False,
        wiring: Wiring | None = None,
    ) -> None:
        """``idle_limit`` and ``needed``: see ``Scheduler`` and ``Scheduled``; a paced site has no idle limit."""
        self.spec = spec
        self.runtime = runtime
        self._wiring = wiring or Wiring()
        timeline = Timeline()
        self._truth = Truth(runtime / "truth.jsonl", timeline)
        self._controllers: list[NodeBmc] = []
        self.world = World(spec, timeline, self._happened, run=run_program)
        self._unplugged = False
        self._watched: dict[int, _Watched] = {}
        self._of_guests: list[_Watched] = []
        self._of_others: list[_Watched] = []
        self._behind_guests: object = None
        """What the state of the guests' ports followed from when it was last set."""
        self._guest_at: dict[int, int] = {}
        """Port → the guest whose speed decides how late it answers."""
        self._bmcs: list[BmcServer | RedfishServer] = []
        self.scheduler = self._wiring.scheduler(
            timeline,
            runtime / "baton",
            self,
            speed=speed,
            began=began,
            idle_limit=None if speed else idle_limit,
        )
        self._needed = needed
        self._operator = OperatorAtWork(self.world, self._typed, self._shell)
        self._gate = SiteGate(self.world, self.scheduler)
        self._token = secrets.token_hex(16)
        self._bmc_password = secrets.token_hex(8)
        self._pbs_secret = secrets.token_hex(16)
        self._paced = speed is not None
        self._described: dict[str, Any] = {}
        self.trouble = ""
        """Where and why a planted defect failed."""
        self.world.points.failed = self._end_for
        self._build()

    # --- building ----------------------------------------------------------------------------------------------

    def _api_certificate(self, node: str) -> str:
        kind: str = self.world.points.ask("api_certificate", OWN, self.world.nodes[node])
        return kind

    def _build(self) -> None:
        authority = Authority(self.spec.cluster)
        addresses = {name: self.world.network.management(node) for name, node in self.world.nodes.items()}
        certificates = ProxyCertificates(authority, addresses, self._api_certificate, self.runtime)
        login = Ed25519PrivateKey.generate()
        host_keys = {}
        nodes: dict[str, Any] = {}
        ssh_ports = {}
        for name in self.world.nodes:
            api_port = self._wiring.tcp_port(defer_accept=True)
            ssh_ports[name] = self._wiring.tcp_port()
            host_keys[name] = Ed25519PrivateKey.generate()
            api = ApiServer(
                name,
                self._gate,
                partial(certificates.context, name),
                TOKEN_ID,
                self._token,
                port=api_port,
                fingerprints=certificates,
                certificate_files=certificates.files,
            )
            self._wiring.serve_https(api.https, certificates.shown(name))
            bmc_port, pin = self._bmc(name, authority)
            self._watch(api_port, self._api_state(name))
            self.world.bmcs[bmc_port.address] = BmcLogin(name, BMC_USER, self._bmc_password, pin)
            self._watch(ssh_ports[name], self._ssh_state(name), keep=True)
            self._watch(bmc_port, self._bmc_state(name))
            nodes[name] = {"api": api_port.port, "ssh": ssh_ports[name].port, "bmc": bmc_port.port}
        self._wiring.serve_ssh(self._gate, ssh_ports, host_keys, login.public_key())
        guests = {}
        for vmid, guest in self.world.guests.items():
            tls = self._tls(guest)
            ports = [
                self._wiring.guest_port(
                    vmid, status=self._status(vmid), page=self._page(vmid), tls=tls if at in guest.spec.tls else None
                )
                for at in range(guest.spec.probes)
            ]
            for port in ports:
                self._watch_guest(port, guest)
                self._guest_at[port.port] = vmid
            guests[guest.sid] = [port.port for port in ports]
        services = {spec.name: self._service(spec) for spec in self.spec.services}
        pbs = self._pbs() if self.world.pbs.there else None
        self.changed()
        self._write_secret("ca.pem", authority.pem)
        self._write_secret("acme-ca.pem", certificates.acme_ca.pem)
        self._write_secret("token", self._token.encode())
        self._write_secret("bmc-password", self._bmc_password.encode())
        self.world.pdu_login = f"{BMC_USER}:{secrets.token_hex(8)}"
        self._write_secret("pdu-curl", f'user = "{self.world.pdu_login}"\n'.encode())
        self._write_secret("id_ed25519", _openssh(login))
        known_hosts = [f"[{HOST}]:{nodes[name]['ssh']} {_public(key)}\n" for name, key in host_keys.items()]
        (self.runtime / "known_hosts").write_text("".join(known_hosts))
        (self.runtime / "forwards").write_text(forwards(self.world, nodes, guests, pbs["port"] if pbs else None))
        self._described = {
            "name": self.spec.name,
            "epoch_utc": self.spec.epoch_utc,
            "paced": self._paced,
            "token_id": TOKEN_ID,
            "bmc_user": BMC_USER,
            "host_keys": {name: _public(key) for name, key in host_keys.items()},
            "nodes": nodes,
            "guests": guests,
            "services": services,
            "pbs": pbs,
            "alertmanager": self._alertmanager(),
        }

    def _service(self, spec: ServiceSpec) -> list[int]:
        """Open the ports of the service's address, and return them."""
        service = ClusteredService(self.world, spec)
        vmid = spec.members[0]
        ports = [self._wiring.guest_port(vmid, page=lambda: " ".join(spec.texts)) for _ in range(spec.probes)]
        for port in ports:
            self._watch(port, self._open_or_silent(service.answering))
            self._guest_at[port.port] = vmid
        return [port.port for port in ports]

    def _pbs(self) -> dict[str, Any]:
        """Start the backup server, and return its port and login; it has a certificate authority of its own."""
        spec = self.spec.backup
        authority = Authority("backup")
        port = self._wiring.tcp_port(defer_accept=True)
        assert spec is not None
        certificate = authority.issue("pbs")
        server = PbsServer(
            self._gate, certificate.server_context(self.runtime), PBS_TOKEN_ID, self._pbs_secret, port=port
        )
        self._wiring.serve_https(server.https, certificate)
        self._watch(port, self._open_or_silent(lambda: self.world.pbs.answering))
        self._write_secret("pbs-ca.pem", authority.pem)
        self._write_secret("pbs-token", self._pbs_secret.encode())
        return {
            "port": port.port,
            "datastore": spec.datastore,
            "namespace": spec.namespace,
            "token_id": PBS_TOKEN_ID,
        }

    def _alertmanager(self) -> int | None:
        """Start Alertmanager, which lists its alerts for any GET, and return its port; None on a site without one."""
        if not self.spec.monitoring:
            return None
        monitoring = Monitoring(self.world)

        def status() -> HTTPStatus:
            with self._gate.acting():
                return HTTPStatus.OK if monitoring.answers else HTTPStatus.BAD_GATEWAY

        def page() -> str:
            with self._gate.acting():
                return json.dumps(monitoring.alerts()) if monitoring.answers else "Bad Gateway"

        return self._wiring.guest_port(0, status=status, page=page).port

    def _bmc(self, name: str, authority: Authority) -> tuple[TcpPort | UdpPort, str]:
        """Start the node's management controller; return its port, and the pin of its TLS key if it has one."""
        controller = NodeBmc(name, self._gate)
        self._controllers.append(controller)
        spec = controller.spec
        if spec.driver == "redfish":
            tcp = self._wiring.tcp_port()
            certificate = authority.issue(f"{name}-bmc")
            service = RedfishServer(
                controller,
                BMC_USER,
                self._bmc_password,
                certificate.server_context(self.runtime),
                VENDORS[spec.vendor],
                port=tcp,
                privilege=spec.privilege,
                sessions=spec.sessions,
                answer_seconds=spec.answer_seconds,
                hung=spec.state == "hung",
            )
            self._wiring.serve_https(service.https, certificate)
            self._bmcs.append(service)
            return tcp, certificate.pin
        udp = UdpPort()
        bmc = BmcServer(
            controller,
            BMC_USER,
            self._bmc_password,
            udp.sock,
            spec.sessions,
            privilege=spec.privilege,
            cipher_zero=spec.cipher_zero,
            answer_seconds=spec.answer_seconds,
        )
        self._wiring.serve_ipmi(bmc, udp)
        self._bmcs.append(bmc)
        return udp, ""

    def _write_secret(self, name: str, content: bytes) -> None:
        path = self.runtime / name
        path.touch(mode=0o600)
        path.write_bytes(content)

    def _watch(self, port: TcpPort | UdpPort, wanted: Callable[[], PortState], *, keep: bool = False) -> None:
        self._watched[port.port] = _Watched(port, wanted, keep)
        self._of_others.append(self._watched[port.port])

    def _watch_guest(self, port: TcpPort, guest: Guest) -> None:
        self._watched[port.port] = _Watched(port, self._guest_state(guest, port))
        self._of_guests.append(self._watched[port.port])

    def _page(self, vmid: int) -> Callable[[], str]:
        """Return the function that gives the guest's page."""

        def page() -> str:
            with self._gate.acting(reads=True) as world:
                return world.guest_page(vmid)

        return page

    def _tls(self, guest: Guest) -> Callable[[], ssl.SSLContext]:
        """Return the function that gives the context with the guest's present certificate."""

        @cache
        def context(certificate: Certificate) -> ssl.SSLContext:
            return of_guest(guest.sid, certificate, self.spec.epoch_utc).server_context(self.runtime)

        def tls() -> ssl.SSLContext:
            with self._gate.acting() as world:
                return context(
                    world.points.ask("certificate", Certificate(f"{guest.sid.replace(':', '')}.example"), guest)
                )

        return tls

    def _status(self, vmid: int) -> Callable[[], HTTPStatus]:
        """Return the function that gives the status of the guest's answers to GET."""

        def status() -> HTTPStatus:
            with self._gate.acting(reads=True) as world:
                return world.guest_status(vmid)

        return status

    def _open_or_silent(self, reachable: Callable[[], bool]) -> Callable[[], PortState]:
        return lambda: PortState.OPEN if reachable() else PortState.SILENT

    def _guest_state(self, guest: Guest, port: TcpPort) -> Callable[[], PortState]:
        """Return the function that tells the port's state. It also moves the port to the guest's address."""

        def wanted() -> PortState:
            if guest.address != port.host and guest.here is not None:
                port.move(guest.here)
            return PortState.OPEN if self.world.guest_answering(guest.vmid) else PortState.SILENT

        return wanted

    def _api_state(self, node: str) -> Callable[[], PortState]:
        def wanted() -> PortState:
            if not self.world.network.lets_in(self.world.nodes[node], API_PORT):
                return PortState.SILENT
            if self.world.api_reachable(node):
                return PortState.OPEN
            # a booting machine refuses until its proxy is up
            return PortState.REFUSING if self.world.nodes[node].running else PortState.SILENT

        return wanted

    def _ssh_state(self, node: str) -> Callable[[], PortState]:
        def wanted() -> PortState:
            if not self.world.network.lets_in(self.world.nodes[node], SSH_PORT):
                return PortState.SILENT
            if self.world.ssh_reachable(node):
                return PortState.OPEN
            return PortState.REFUSING if self.world.nodes[node].running else PortState.SILENT

        return wanted

    def _bmc_state(self, node: str) -> Callable[[], PortState]:
        spec = self.world.bmc_spec(node)
        # over UDP nobody can tell a controller that hangs from one that is not there
        mute = spec.state in ("unreachable", "absent") or (spec.state == "hung" and spec.driver == "ipmi")
        return self._open_or_silent(lambda: not mute and self.world.bmc_reachable(node))

    # --- living ------------------------------------------------------------------------------------------------

    def _happened(self, kind: str, data: dict[str, Any]) -> None:
        self._truth(kind, data)
        for controller in self._controllers:
            controller.log_event(kind, data)

    def _end_for(self, error: DefectError) -> None:
        """Record that a planted defect failed: whatever the site plays from now on proves nothing.

        A run reads the reason, heals what it broke, and ends. A paced site ends at once.
        """
        if not self.trouble:
            self.trouble = str(error)
            (self.runtime / "trouble").write_text(self.trouble, encoding="utf-8")
            if self._paced:
                self.scheduler.stop()

    def silent(self, port: int) -> bool:
        watched = self._watched.get(port)
        return watched is not None and watched.port.state is PortState.SILENT

    def late(self, port: int) -> int:
        """Return how long after a request (ns) the port answers; only slow guests are late."""
        vmid = self._guest_at.get(port)
        return 0 if vmid is None else self.world.guest_late(vmid)

    def is_udp(self, port: int) -> bool:
        watched = self._watched.get(port)
        return watched is not None and isinstance(watched.port, UdpPort)

    def changed(self) -> None:
        """Let the ports follow the world. This runs after every event and request, and few of them concern a guest."""
        for watched in self._of_others:
            watched.refresh(self._unplugged)
        behind = None if self._unplugged else self.world.behind_guest_answers()
        if behind is None or behind != self._behind_guests:
            for watched in self._of_guests:
                watched.refresh(self._unplugged)
        self._behind_guests = behind

    def _typed(self, words: tuple[str, ...], environment: Mapping[str, str]) -> None:
        self._wiring.type([*words, "--by", "the simulated operator"], environment)

    def _shell(self, node: str, line: str) -> None:
        """Begin a line that was typed on the node, without waiting for its end."""
        for command in line.split(" && "):
            for _ in run_program(self.world, self.world.nodes[node], shlex.split(command)):
                return

    def plugged(self, plugged: bool) -> None:
        self._unplugged = not plugged
        self._truth("controller_network", {"plugged": plugged})

    def suspend_controller(self, seconds: float) -> None:
        """Let the test machine sleep: its clock stands still, and the site goes on. A paced site can't do that."""
        self._truth("controller_sleeps", {"seconds": seconds})
        self.scheduler.suspend(seconds)

    def fail_over(self, storage: str, *, back: bool) -> None:
        if any(one.name == storage and one.served for one in self.world.storages):
            self.world.storages.fail_over(storage, back=back)

    def mains(self, node: str, on: bool | None) -> bool:
        """Switch the node's outlet unless ``on`` is None; return the state that the PDU reports."""
        if on is not None:
            self.world.mains(node, on)
        return self.world.outlets.get(node, True)

    def buried(self) -> None:
        for bmc in self._bmcs:
            bmc.drop_sessions()

    def needed(self) -> bool:
        return self._needed()

    def paged(self, node: str, text: str, environment: Mapping[str, str]) -> None:
        self._operator.paged(node, text, environment)

    def announce(self) -> None:
        """Write ``site.json`` in one step, so that whoever sees it can connect."""
        draft = self.runtime / "site.json.new"
        draft.touch(mode=0o600)
        draft.write_text(json.dumps({"pid": os.getpid(), **self._described}, indent=1))
        draft.rename(self.runtime / "site.json")

    def run(self) -> None:
        """Play until a client sends ``stop``."""
        try:
            self.scheduler.serve()
        finally:
            self.scheduler.close()
            for bmc in self._bmcs:
                if isinstance(bmc, BmcServer):
                    bmc.stop()
            for watched in self._watched.values():
                watched.port.close()
            self._truth.close()
            for name in ("site.json", "baton"):
                with contextlib.suppress(FileNotFoundError):
                    (self.runtime / name).unlink()


def _openssh(key: Ed25519PrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH, serialization.NoEncryption()
    )


def _public(key: Ed25519PrivateKey) -> str:
    return key.public_key().public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH).decode()
