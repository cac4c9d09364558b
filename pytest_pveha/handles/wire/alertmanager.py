"""The list of alerts in Alertmanager's API.

``GET /api/v2/alerts`` lists silenced and inhibited alerts too, and none that is resolved (prometheus/alertmanager,
api/v2/openapi.yaml; a reply of 0.25.0 is in tests/daemons/recorded).
"""

import base64
import json
import re
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from urllib.parse import urlencode, urlsplit

from pytest_pveha.base.clock import READ, Clock
from pytest_pveha.base.errors import AuthRefused, ProtocolError, TimedOut, Unreachable, printable
from pytest_pveha.handles.wire import redaction
from pytest_pveha.handles.wire.tcp import Address, Hold, reason
from pytest_pveha.handles.wire.tls import Trust, open_tls
from pytest_pveha.handles.wire.transport import transport_of
from pytest_pveha.handles.wire.web_page import server

LARGEST = 16 << 20
"""The most bytes of a list of alerts."""

_SAID = ("summary", "description", "message")
"""The annotations that say what an alert is about. Others, such as a runbook's address, may name anything."""
_EXPORTED = re.compile(r"(?:cluster|node|qemu|lxc|storage)/")
"""The label ``id`` of prometheus-pve-exporter, which is that of /cluster/resources."""
_MANAGER_PORT = "9283"
"""The port of the module prometheus in Ceph's manager, which reports on all daemons of the cluster."""
_OWN_HOST_PORTS = ("9100", "9926")
"""The ports of node_exporter and ceph-exporter, which report on the host that they run on."""
_OF_CEPH = re.compile(r"ceph|osd", re.I)
_OF_THE_TARGET = re.compile(r"node|mgr|manager|exporter|target|instance|prometheus", re.I)
"""In an alert's name: it is about what Prometheus asked, such as CephMgrPrometheusModuleInactive."""
_NAMED_DAEMON = re.compile(r"^(mon|mds)\.")
"""Proxmox VE names these daemons after their node."""


@dataclass(frozen=True, slots=True)
class Alert:
    """An alert that is open."""

    id: str
    """With ``started``, what tells it from other alerts."""
    name: str
    text: str
    """All that it says about its subject, with its name."""
    started: float
    """When it began by the monitoring's own clock, in epoch seconds."""
    muted: str = ""
    """``silenced``, ``inhibited`` or empty."""


@dataclass(frozen=True, slots=True)
class Alertmanager:
    """One Alertmanager. Each reading has a connection of its own, and follows no redirect."""

    url: str
    clock: Clock
    matchers: Sequence[str] = ()
    receiver: str = ""
    trust: Trust | None = None
    """None for plain HTTP."""
    user: str = ""
    password: Callable[[], str] | None = None

    def __str__(self) -> str:
        return f"Alertmanager at {self.url}"

    def read(self) -> list[Alert]:
        """Return the open alerts.

        Raises:
            SiteError: they can't be read.
            UsageError: the password or the CA file can't be read.
        """
        status, body = self._get()
        if status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
            raise AuthRefused(f"{self} refuses the login (HTTP {status}); check alerts.alertmanager.user and password")
        if status != HTTPStatus.OK:
            said = printable(" ".join(redaction.scrub(body[:4096].decode(errors="replace")).split()))[:120]
            raise ProtocolError(f"{self} responds with HTTP {status} ({said or 'no text'}); check alerts.alertmanager")
        if len(body) > LARGEST:
            raise ProtocolError(f"{self} lists more than {LARGEST >> 20} MiB; set alerts.alertmanager.filter")
        try:
            return alerts_in(body)
        except ValueError, TypeError, LookupError, AttributeError, RecursionError:
            raise ProtocolError(f"{self} responds with no list of alerts; check alerts.alertmanager.url") from None

    def _get(self) -> tuple[int, bytes]:
        """Request the alerts that match our filters; return the HTTP status and at most ``LARGEST`` + 1 bytes."""
        parts = urlsplit(self.url)
        hold = Hold()
        address = Address(*server(self.url), transport_of(self.clock))
        query = [("filter", matcher) for matcher in self.matchers]
        if self.receiver:
            query.append(("receiver", self.receiver))
        path = f"{parts.path.rstrip('/')}/api/v2/alerts"
        if query:
            path += f"?{urlencode(query)}"
        headers = {"Host": parts.netloc, "Connection": "close", **self._login()}
        try:
            with (
                self.clock.guard(self.clock.deadline(READ), hold.sever, peers=[address.port]),
                closing(HTTPConnection(address.host, address.port)) as connection,
            ):
                trust = self.trust
                connection.sock = open_tls(address, trust, trust.context(), hold) if trust else address.connect(hold)
                connection.request("GET", path, headers=headers)
                response = connection.getresponse()
                return response.status, response.read(LARGEST + 1)
        except TimedOut:
            raise Unreachable(f"{self} didn't respond in {READ:g} s") from None
        except OSError as error:
            raise Unreachable(f"{self} can't be reached: {reason(error)}") from None
        except (HTTPException, UnicodeError) as error:
            raise ProtocolError(f"{self}: no HTTP ({type(error).__name__}); check alerts.alertmanager.url") from None
        finally:
            hold.let_go()

    def _login(self) -> dict[str, str]:
        """Return the header Authorization, if there is a password, and hide its secret from all output."""
        if self.password is None:
            return {}
        redaction.hide(secret := self.password())
        if self.user:
            redaction.hide(secret := base64.b64encode(f"{self.user}:{secret}".encode()).decode())
        return {"Authorization": redaction.Hidden(f"{'Basic' if self.user else 'Bearer'} {secret}")}


def alerts_in(body: bytes) -> list[Alert]:
    """Return the alerts in a reply. If it has another form, Python's own errors are raised."""
    rows = json.loads(body)
    alerts = []
    if not isinstance(rows, list):
        raise TypeError
    for row in rows:
        labels = row["labels"]
        notes = row.get("annotations") or {}
        status = row["status"]
        alerts.append(
            Alert(
                id=json.dumps(labels, sort_keys=True),
                name=labels.get("alertname") or "an alert without a name",
                text=_text(labels, [notes.get(key, "") for key in _SAID]),
                started=epoch_seconds(row["startsAt"]),
                muted="inhibited" if status.get("inhibitedBy") else "silenced" if status.get("silencedBy") else "",
            )
        )
    return alerts


def _text(labels: dict[str, str], notes: list[str]) -> str:
    """Return the alert's label values and annotations as one text, in which we look for the names of nodes and guests.

    An exporter of the whole cluster names the subject in ``id``, and Ceph's manager in ``hostname`` or
    ``ceph_daemon``. Their ``instance`` is only the node that was asked, so it is taken out.
    """
    if _EXPORTED.match(labels.get("id", "")) and (instance := labels.get("instance")):
        labels = labels | {"instance": ""}
        notes = [note.replace(instance, "") for note in notes]
    elif _is_from_cephs_manager(labels):
        labels, notes = _without_manager(labels, notes)
    if daemon := labels.get("ceph_daemon"):
        # mon.pve1 becomes "mon pve1", because such a daemon has its node's name
        labels = labels | {"ceph_daemon": _NAMED_DAEMON.sub(r"\1 ", daemon)}
    return "\n".join([*(f"storage={value}" if key == "storage" else value for key, value in labels.items()), *notes])


def _host_and_port(instance: str) -> tuple[str, str]:
    host, colon, port = instance.rpartition(":")
    return (host, port) if colon and port.isdigit() else (instance, "")


def _is_from_cephs_manager(labels: dict[str, str]) -> bool:
    """Return whether the alert's ``instance`` is Ceph's manager, and the alert is about something else in Ceph.

    Ceph's own rules have the label ``type="ceph_default"`` (ceph, monitoring/ceph-mixin/prometheus_alerts.yml).
    """
    name = labels.get("alertname", "")
    (_, port) = _host_and_port(labels.get("instance", ""))
    if "instance" not in labels or port in _OWN_HOST_PORTS:  # these exporters report on their own host
        return False
    # by its name, an alert may be about the scraped target itself, such as the manager
    about_ceph = "ceph_daemon" in labels or (_OF_CEPH.search(name) and not _OF_THE_TARGET.search(name))
    from_manager = port == _MANAGER_PORT or labels.get("type") == "ceph_default" or "ceph" in labels.get("job", "")
    return bool(about_ceph) and from_manager


def _without_manager(labels: dict[str, str], notes: list[str]) -> tuple[dict[str, str], list[str]]:
    """Drop the manager's address, and labels in which the scrape job repeats its host. ``hostname`` is Ceph's own."""
    instance = labels["instance"]
    host, port = _host_and_port(instance)
    of_manager = (instance, host, host.partition(".")[0])
    kept = {key: value for key, value in labels.items() if key == "hostname" or value not in of_manager}
    # without a port, the name in a description may be that of the failed host
    return kept, [note.replace(instance, "") if port else note for note in notes]


def epoch_seconds(moment: str) -> float:
    """Return a moment in RFC 3339 as epoch seconds. Raises ValueError if it is none, as without a time zone."""
    parsed = datetime.fromisoformat(moment)
    if parsed.tzinfo is None:
        raise ValueError(moment)
    return parsed.timestamp()
