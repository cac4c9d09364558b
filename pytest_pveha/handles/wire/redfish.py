"""Redfish by sushy: power state, power commands, identity, event log, privilege.

Each call logs in with HTTP Basic, which leaves no session behind (services accept both: DSP0266, "Authentication"). A
BMC has few Redfish sessions: that of a killed run would stay for half an hour and could keep the healing out. Each call
opens its own connections, because some BMCs fail on lasting ones. sushy's connector repeats failed requests, even power
commands, and sleeps by itself; ``_Once`` prevents both.

Source: DSP0266 (the protocol), DSP2046 (ComputerSystem, Manager, LogEntry, AccountService).
"""

import base64
import contextlib
import json
from collections.abc import Callable, Iterator
from datetime import datetime
from io import BytesIO
from ipaddress import ip_address
from typing import Any

import requests
from requests.auth import AuthBase
from sushy import exceptions
from sushy.connector import Connector

from pytest_pveha.base.clock import Clock, Deadline
from pytest_pveha.base.errors import (
    AuthRefused,
    ProtocolError,
    PvehaError,
    SiteError,
    TimedOut,
    Unreachable,
    UsageError,
)
from pytest_pveha.handles.wire import redaction, transcript
from pytest_pveha.handles.wire.bmc import (
    NO_OVERRIDE,
    AfterOutage,
    BmcAccess,
    Event,
    NodeCommands,
    PowerCommand,
    PowerReading,
    ReadsPower,
    SelEntry,
    override,
)
from pytest_pveha.handles.wire.bmc_login import Login, LoginRefused, RefusedLogins
from pytest_pveha.handles.wire.https import Adapter, KeptConnection, bracketed, protocol_error, root
from pytest_pveha.handles.wire.request_limit import RequestLimit
from pytest_pveha.handles.wire.tcp import BACKSTOP, Address, reason
from pytest_pveha.handles.wire.tls import Trust, public_key_pin
from pytest_pveha.handles.wire.transport import transport_of

SERVICE_ROOT = "/redfish/v1/"

LARGEST_REPLY = 8 * 1024 * 1024
"""Most bytes of one reply; a whole event log is below 1 MiB."""

MOST_PAGES = 32
"""Most pages of one collection."""

MOST_ENTRIES = 4096
"""Most entries of an event log."""

MOST_VISITS = 64
"""Most members of a collection that are read one by one."""

REDFISH = "Redfish"
NEW_REDFISH = "Redfish, asked from the root"

_RESETS: dict[PowerCommand, tuple[str, ...]] = {
    "on": ("On", "ForceOn"),
    "off": ("ForceOff",),
    "cycle": ("PowerCycle",),
    "reset": ("ForceRestart",),
    "soft": ("GracefulShutdown", "PushPowerButton"),
}
"""The ResetType of each command (DSP2046, Resource.ResetType), the best first. Nothing replaces PowerCycle: a restart
keeps the power on."""

_STATES = {"on", "off", "poweringon", "poweringoff", "paused", "reset"}
"""DSP2046, Resource.PowerState, and HPE's Reset (HPEDevCom/redfishdocs 676416d, ilo5_computersystem_resourcedefns309),
in lower case, because firmware differs in that."""

_RESTORES: dict[str, AfterOutage] = {
    **dict.fromkeys(("alwaysoff", "remainoff", "stayoff", "off"), "off"),
    **dict.fromkeys(("alwayson", "poweron", "on"), "on"),
    **dict.fromkeys(("laststate", "restore", "last"), "as before"),
}
"""In lower case without blanks: the words of DSP0268, HPE and Lenovo, Supermicro, and Dell."""
_RESTORES_IN_BIOS = ("AcPwrRcvry", "RestoreonACPowerLoss")
"""Dell's attribute, and the beginning of Supermicro's, which ends with a number."""
_NEEDS_POWER = ("cycle", "reset", "soft")
_GOAL: dict[PowerCommand, str] = {"on": "on", "off": "off"}

_MAY_LACK = (403, 404, 405, 501)
"""The statuses for a resource that the service lacks, or that this user may not see."""

_ASK_AGAIN = (429, 503)
_PAUSES = (1.0, 2.0, 4.0)
"""Seconds before a read is repeated that got one of those statuses."""

_SWITCHING = "ConfigureComponents"
"""The privilege that a power command needs (DMTF's privilege registry, ComputerSystem)."""
_ALLOW_SWITCHING = {
    *(_SWITCHING, "OperateSystems", "AdministrateSystems"),
    *("VirtualPowerAndResetPriv", "OemPowerControl", "RemoteServerPowerRestartAccess"),
}
"""All privileges that allow it: newer registries have narrower ones (DSP2046 2022.2, Privileges), and HPE, Supermicro
and Lenovo have their own (NVIDIA/libredfish c094c9e6, tests/mockups, AccountService/Roles)."""
_ROLES = {"administrator": True, "operator": True, "readonly": False}
"""The roles that every service has (DSP0266, "Roles"), and whether they may switch power."""

_MAYBE_CARRIED_OUT = "; the power command may have been carried out: read the power state before anything else"

_Document = dict[str, Any]


class RedfishBmc(ReadsPower):
    """One machine behind a Redfish service.

    Every method raises Unreachable (a request took too long), AuthRefused (certificate, user, password or privilege)
    or ProtocolError (an unusable answer; ``status`` is the HTTP status if there is one).
    Calls from several threads don't wait for each other.

    Args:
        password: called once, and again after a refusal.
        system: the id of the machine if the service has several.
        refusals: the logins that BMCs refused; by default those of this BMC only.
    """

    def __init__(
        self,
        address: str,
        port: int,
        user: str,
        password: Callable[[], str],
        trust: Trust,
        clock: Clock,
        *,
        system: str | None = None,
        refusals: RefusedLogins | None = None,
    ) -> None:
        redaction.install()
        self.who = f"BMC {address}:{port}"
        self.url = f"https://{bracketed(address)}:{port}"
        self.address = Address(address, port, transport_of(clock))
        self.trust = trust
        self.context = trust.context()
        self.login = _Login(Login(address, port, user, password, refusals or RefusedLogins(clock)))
        self.system = system
        """The id of our machine behind this BMC; None if the inventory names none."""
        self.system_path: str | None = None
        """The path of the machine once it is known; None again after a failure."""
        self._clock = clock

    def __repr__(self) -> str:
        return f"RedfishBmc({self.address.host}:{self.address.port})"

    def _read_power(self, deadline: Deadline) -> PowerReading:
        """Return the power state. On its way on or off a machine counts as on: it has power, so it may live."""
        return self._reading(deadline, fresh=False)

    def fresh_power_state(self, deadline: Deadline) -> PowerReading:
        """Return the power state without using what earlier calls learned: look for the machine from the root."""
        return self._reading(deadline, fresh=True)

    def set_power(self, command: PowerCommand, deadline: Deadline) -> None:
        """Send a power command once, and return when the BMC has accepted it; the effect comes later.

        If an error says "may have been carried out", the command was sent; after any other error it had no effect.
        A BMC may refuse on or off because the machine is in that state already: that is no error.
        """
        self._call(deadline, lambda service: service.reset(command))

    def from_a_node(self, secret: str, deadline: Deadline) -> NodeCommands:
        """Return the commands for another machine's shell: curl, with the pinned key and the login in a file.

        Source: curl(1), --pinnedpubkey, --config; DSP0266 §9.7, actions.
        """
        action_path, reset_types, system_path, pin = self._call(deadline, lambda service: service.switching())
        trusted = ("--insecure", "--pinnedpubkey", f"sha256//{pin}")  # the pin replaces the check of the chain
        curl = ("curl", "--silent", "--show-error", "--fail", "--max-time", "20", *trusted, "--config", secret)

        def switch(command: PowerCommand) -> tuple[tuple[str, ...], ...]:
            body = json.dumps({"ResetType": reset_types[command]})
            data = ("--header", "Content-Type: application/json", "--data", body)
            return ((*curl, *data, f"{self.url}{action_path}"),)

        status = ((*curl, "--retry", "3", "--retry-max-time", "8", f"{self.url}{system_path}"),)
        return NodeCommands(
            on=switch("on"),
            reset=switch("reset") if "reset" in reset_types else (),
            status=status,
            off=switch("off"),
            tells=(status,),  # the system's document also has its UUID
            secret=self.login.as_configuration(),
        )

    def identity(self, deadline: Deadline) -> dict[str, str]:
        """Return who the BMC says it is, without what it doesn't tell.

        The keys: uuid and serial (the system's), manufacturer, product, firmware, mac, ip.
        """
        identity = self._call(deadline, lambda service: service.identity())
        transcript.note_bmc(self.who, identity)
        return identity

    def sel(self, deadline: Deadline) -> tuple[SelEntry, ...]:
        """Return the system event log, oldest entry first."""
        return self._call(deadline, lambda service: service.sel(), in_all=True)

    def access(self, deadline: Deadline) -> BmcAccess:
        """Return what our user may do, and which other users may log in."""
        return self._call(deadline, lambda service: service.access())

    def boot_override(self, deadline: Deadline) -> str | None:
        """Return what the BMC will make the next boot do, or ``none``; None if it doesn't tell."""
        return self._call(deadline, lambda service: service.boot_override())

    def after_outage(self, deadline: Deadline) -> AfterOutage | None:
        """Return whether the machine will be on when the mains return; None if the service doesn't tell."""
        return self._call(deadline, lambda service: service.after_outage())

    def close(self) -> None:
        """Do nothing: no connection is open between two calls."""

    def _reading(self, deadline: Deadline, *, fresh: bool) -> PowerReading:
        def read(service: _Service) -> PowerReading:
            on = service.power(fresh=fresh) != "off"
            return PowerReading(on, service.last_asked, self._clock.now(), NEW_REDFISH if fresh else REDFISH)

        return self._call(deadline, read)

    def _call[T](self, deadline: Deadline, use: Callable[[_Service], T], *, in_all: bool = False) -> T:
        """Run ``use`` on new connections to the service, and return its result. Its SiteErrors hold no password."""
        self.login.resolve()
        service = _Service(self, self._clock, deadline, in_all=in_all)
        failure: SiteError
        try:
            with service.limit.guarding():
                result = use(service)
            self.login.accepted()
            return result
        except Exception as error:
            self.system_path = None  # the next call looks for the machine anew
            failure = service.meaning(error)
        finally:
            service.close()
        raise failure  # outside the handler: a traceback with library frames would hold the password


class _Login(AuthBase):
    """User and password as HTTP Basic. Its repr shows only the user."""

    def __init__(self, login: Login) -> None:
        if ":" in login.user:
            raise UsageError(f"BMC user {login.user!r}: HTTP Basic knows no user with a colon; choose another user")
        self.user = login.user
        self._login = login
        self._basic: str | None = None

    def resolve(self) -> None:
        """Get the password if needed, and hide it from all output. Raises LoginRefused if it must not be tried."""
        if self._basic is None:
            # never in a local variable: tracebacks may show those
            self._basic = base64.b64encode(f"{self.user}:{self._login.password()}".encode()).decode()
            redaction.hide(self._basic)
            redaction.hide(base64.b64decode(self._basic).decode().removeprefix(f"{self.user}:"))

    def accepted(self) -> None:
        """Remember that the BMC accepted the login."""
        self._login.accepted()

    def refused(self, words: str) -> LoginRefused:
        """Return the error to raise; the next call gets the password again."""
        self._basic = None
        return self._login.refused(words)

    def as_configuration(self) -> str:
        """Return the line of a curl configuration file for this login."""
        assert self._basic is not None
        both = base64.b64decode(self._basic).decode().replace("\\", "\\\\").replace('"', '\\"')
        return redaction.Hidden(f'user = "{both}"\n')

    def __call__(self, r: requests.PreparedRequest) -> requests.PreparedRequest:
        # the frames of requests, urllib3 and http.client hold the headers, and pytest may show those with -l
        r.headers["Authorization"] = redaction.Hidden(f"Basic {self._basic}")
        return r

    def __repr__(self) -> str:
        return f"<login {self.user}>"


class _Once(Connector):  # type: ignore[misc]
    """sushy's connector, made to send each request only once."""

    def __init__(self, bmc: RedfishBmc, line: KeptConnection) -> None:
        """Set up sushy's connector to try each request once, and only over our own TLS connection ``line``."""
        super().__init__(bmc.url)
        self._who = bmc.who
        self._clock = bmc._clock
        self._server_side_retries = 1  # sushy's name for attempts
        self._session.auth = bmc.login
        self._session.trust_env = False  # no proxy, no .netrc, no REQUESTS_CA_BUNDLE
        self._session.adapters.clear()  # https alone
        self._session.mount(
            "https://", _Tidy(line, who=bmc.who, largest=LARGEST_REPLY, what="no Redfish service as we know it")
        )

    def _op(self, method: str, path: str = "", data: Any = None, headers: Any = None, **_: Any) -> requests.Response:
        """Send one request without sushy's retries and new logins, and write it into the transcript."""
        request = f"{method} {path} {json.dumps(data)}" if data else f"{method} {path}"
        with transcript.Call(self._clock, "redfish", self._who, request, changes=method != "GET") as call:
            try:
                answer: requests.Response = super()._op(
                    method, path, data, headers, timeout=BACKSTOP, server_side_retries_left=0, allow_reauth=False
                )
            except exceptions.HTTPError as refusal:
                call.answered(f"HTTP {int(refusal.status_code)}", refusal.body, failed=True)
                raise
            call.answered(f"HTTP {answer.status_code}", answer.content)
        return answer

    def fresh(self) -> None:
        """Close all connections."""
        self._session.close()


class _Tidy(Adapter):
    """Empties error bodies that aren't Redfish errors: sushy fails on them."""

    def build_response(self, req: requests.PreparedRequest, resp: Any) -> requests.Response:
        response = super().build_response(req, resp)
        if response.status_code >= 400:
            body = response.raw.read()
            response.raw = BytesIO(body if _is_error(body) else b"")
        return response


def _is_error(body: bytes) -> bool:
    """Return whether a body has the shape of an error response (DSP0266, "Error responses")."""
    try:
        error = json.loads(body)["error"]
        messages = error.get("@Message.ExtendedInfo", [])
        return isinstance(messages, list) and all(isinstance(message, dict) for message in messages)
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        return False


class _Service:
    """A Redfish service during one call."""

    def __init__(self, bmc: RedfishBmc, clock: Clock, deadline: Deadline, *, in_all: bool) -> None:
        self._bmc = bmc
        self._clock = clock
        self.last_asked = clock.now()
        """When the latest GET was sent."""
        self.line = KeptConnection(bmc.address, bmc.trust, bmc.context)
        self.limit = RequestLimit(clock, deadline, self.line.begin(), bmc.address.port, in_all=in_all)
        """Breaks the connection if a request takes too long, or with ``in_all`` if the whole call does."""
        self._connector = _Once(bmc, self.line)
        self._sent = False
        """Whether a power command may have been sent."""

    def close(self) -> None:
        """Close all connections."""
        self.line.end()
        self._connector.close()
        self.line.close()

    # --- the machine -----------------------------------------------------------------------------------------------

    def power(self, *, fresh: bool) -> str:
        """Return the machine's power state, in lower case."""
        return self._state(self._system(fresh=fresh))

    def reset(self, command: PowerCommand) -> None:
        """Send the power command once. A refusal is no error if the machine is already in the wanted state."""
        system = self._system(fresh=False)
        state = self._state(system)
        if command in _NEEDS_POWER and state == "off":
            raise ProtocolError(
                f"{self._bmc.who} did not carry out the command: {command} is not supported in the present state, for "
                "the machine is off; nothing was sent"
            )
        action = self._part(self._part(system, "Actions"), "#ComputerSystem.Reset")
        target = self._path(action.get("target"), "Actions/#ComputerSystem.Reset/target")
        value = self._reset_type(command, action)
        # a connection of its own: a kept one may have died unnoticed, and a request in it could not be told from one
        # that arrived
        self._connector.fresh()
        self.line.reopen()
        self._sent = True
        try:
            answer = self._connector.post(target, data={"ResetType": value})
        except exceptions.HTTPError as refusal:
            if refusal.status_code in (400, 409) and _GOAL.get(command) == state:
                return
            raise
        if answer.content.strip():
            self._document(answer, target)  # only to raise if another web server has answered

    def switching(self) -> tuple[str, dict[PowerCommand, str], str, str]:
        """Return the path of the reset action, each command's ResetType, the system's path, and the TLS key's pin."""
        system = self._system(fresh=False)
        action = self._part(self._part(system, "Actions"), "#ComputerSystem.Reset")
        target = self._path(action.get("target"), "Actions/#ComputerSystem.Reset/target")
        reset_types: dict[PowerCommand, str] = {
            "on": self._reset_type("on", action),
            "off": self._reset_type("off", action),
        }
        with contextlib.suppress(ProtocolError):  # without a reset, only the faults that need one are refused
            reset_types["reset"] = self._reset_type("reset", action)
        self.line.reopen()
        tls = self.line.connection()
        certificate = tls.getpeercert(binary_form=True)
        tls.close()
        assert certificate is not None
        assert self._bmc.system_path is not None
        return target, reset_types, self._bmc.system_path, public_key_pin(certificate)

    def _reset_type(self, command: PowerCommand, action: _Document) -> str:
        """Return the ResetType by which this BMC knows the command."""
        allowed = action.get("ResetType@Redfish.AllowableValues")
        if allowed is None and action.get("@Redfish.ActionInfo") is not None:
            info = self._get(self._path(action["@Redfish.ActionInfo"], "@Redfish.ActionInfo"))
            for parameter in self._list(info, "Parameters"):
                if isinstance(parameter, dict) and parameter.get("Name") == "ResetType":
                    allowed = parameter.get("AllowableValues")
        if allowed is None:  # the BMC doesn't list its types; it refuses those that it lacks
            return _RESETS[command][0]
        if not isinstance(allowed, list) or not all(isinstance(word, str) for word in allowed):
            raise self._invalid("ResetType@Redfish.AllowableValues", allowed)
        spelt = {word.casefold(): word for word in allowed}
        for wanted in _RESETS[command]:
            if wanted.casefold() in spelt:
                return str(spelt[wanted.casefold()])
        raise ProtocolError(
            f"{self._bmc.who} has no {' or '.join(_RESETS[command])} ({command}); it knows "
            f"{', '.join(allowed) or 'nothing'}. Nothing was sent"
        )

    def _state(self, system: _Document) -> str:
        state = (self._text(system, "PowerState") or "").casefold()
        if state not in _STATES:
            raise self._invalid("PowerState", system.get("PowerState"))
        return state

    def _system(self, *, fresh: bool) -> _Document:
        """Return the machine's document. Look for its path only if that isn't remembered, or if ``fresh``."""
        path = None if fresh else self._bmc.system_path
        if path is None:
            path = self._find_system()
        system = self._get(path)
        self._bmc.system_path = path
        return system

    def _find_system(self) -> str:
        """Return the path of the only machine, or of the one that the inventory names."""
        top = self._get(SERVICE_ROOT)
        paths = list(self._members(self._link(top, "Systems", needed=True)))
        wanted = self._bmc.system
        matching = [path for path in paths if wanted is None or path.rstrip("/").rpartition("/")[2] == wanted]
        if len(matching) == 1:
            return matching[0]
        there = ", ".join(path.rstrip("/").rpartition("/")[2] for path in paths[:16]) or "none"
        if wanted is not None:
            raise ProtocolError(f"{self._bmc.who} has no system {wanted!r}; it has: {there}. Check bmc.system")
        raise ProtocolError(
            f"{self._bmc.who} has {len(paths)} systems ({there}), and which of them is this node cannot be guessed: "
            "write its id as bmc.system in the inventory"
        )

    # --- who it is -------------------------------------------------------------------------------------------------

    def identity(self) -> dict[str, str]:
        """Return the system's UUID, serial, maker and model, and its BMC's firmware, MAC and IP, as far as given."""
        system = self._system(fresh=False)
        facts = {
            "uuid": (self._text(system, "UUID") or "").lower(),
            "manufacturer": self._text(system, "Manufacturer") or "",
            "product": self._text(system, "Model") or "",
            "serial": (self._text(system, "SerialNumber") or "").strip(),
        }
        for manager in self._managers(system)[:1]:
            facts["firmware"] = self._text(manager, "FirmwareVersion") or ""
            facts |= self._network(manager)
        return {key: value for key, value in facts.items() if value}

    def _managers(self, system: _Document) -> list[_Document]:
        """Return the machine's controllers; none if it names none and the service has several."""
        links = self._part(system, "Links")
        paths = [self._path(link, "Links/ManagedBy") for link in self._list(links, "ManagedBy")]
        if not paths:
            top = self._get(SERVICE_ROOT)
            paths = list(self._members(self._link(top, "Managers"))) if "Managers" in top else []
            paths = paths if len(paths) == 1 else []
        managers = (self._optional(path) for path in paths[:MOST_VISITS])
        return [manager for manager in managers if manager is not None]

    def _network(self, manager: _Document) -> dict[str, str]:
        """Return MAC and IP of the controller's port: the one with our address, else the only one on a network.

        If we use a name or a forwarder, no port has that address.
        """
        # (MAC, IP addresses) of each port
        ports = []
        if (path := self._link(manager, "EthernetInterfaces")) and (collection := self._optional(path)) is not None:
            for member in self._listed(collection)[:MOST_VISITS]:
                port = self._optional(member)
                if port and (mac := self._text(port, "MACAddress") or self._text(port, "PermanentMACAddress")):
                    listed = [entry for entry in self._list(port, "IPv4Addresses") if isinstance(entry, dict)]
                    ports.append((mac.lower(), [str(entry["Address"]) for entry in listed if entry.get("Address")]))
        with_our_address = [port for port in ports if self._bmc.address.host in port[1]]
        # most controllers have a second port, unused or for the machine itself
        chosen = with_our_address or [port for port in ports if any(map(_on_a_network, port[1]))] or ports
        if len(chosen) != 1:
            return {}
        mac, addresses = chosen[0]
        return {"mac": mac, "ip": self._bmc.address.host if with_our_address else next(iter(addresses), "")}

    # --- what it remembers -----------------------------------------------------------------------------------------

    def sel(self) -> tuple[SelEntry, ...]:
        """Return the entries of the first event log among the log services of the system and of its managers."""
        system = self._system(fresh=False)
        for owner in (system, *self._managers(system)):
            path = self._link(owner, "LogServices")
            collection = self._optional(path) if path else None
            for member in self._listed(collection or {})[:MOST_VISITS]:
                log = self._optional(member)
                if log is not None and _is_event_log(log) and (entries := self._link(log, "Entries")):
                    return self._entries(entries)
        raise ProtocolError(f"{self._bmc.who} has no system event log among its LogServices, or this user may not read")

    def _entries(self, path: str) -> tuple[SelEntry, ...]:
        """Return all entries of the log at that path, oldest first. An entry that is only a link is fetched."""
        entries: list[SelEntry] = []
        for page in self._pages(path):
            for member in self._list(page, "Members"):
                if not isinstance(member, dict):
                    raise self._invalid("Members", member)
                document = member if "Message" in member or "Created" in member else None
                entries.append(self._entry(document or self._get(self._path(member, "Members"))))
                if len(entries) > MOST_ENTRIES:
                    raise ProtocolError(f"{self._bmc.who} has more than {MOST_ENTRIES} log entries: clear its log")
        # some services list the newest first; entries without a time are older than the clock's setting
        return tuple(sorted(entries, key=lambda entry: (entry.at or 0.0, _number(entry.number))))

    def _entry(self, entry: _Document) -> SelEntry:
        sensor = self._text(entry, "SensorType") or ""
        text = self._text(entry, "Message") or ""
        created = self._text(entry, "EventTimestamp") or self._text(entry, "Created")
        return SelEntry(self._text(entry, "Id") or "", _moment(created), _event(sensor, text), sensor, text)

    # --- what it will boot -----------------------------------------------------------------------------------------

    def after_outage(self) -> AfterOutage | None:
        """Return the power restore policy from the first place that has one; None if it is missing or unknown.

        DSP0268 has it as the system's PowerRestorePolicy, and four makers have it elsewhere: HPE in its system's Oem,
        Lenovo in its chassis' power, Dell and Supermicro among the BIOS attributes (recorded services:
        NVIDIA/libredfish c094c9e6, tests/mockups; HPE's values: ilo5_computersystem_resourcedefns309.md).
        """
        policy = next(filter(None, self._restore_policies()), "")
        return _RESTORES.get(policy.casefold().replace(" ", ""))

    def _restore_policies(self) -> Iterator[str | None]:
        """Yield what the machine does when power returns, from each place where a maker may keep that."""
        system = self._system(fresh=False)
        yield self._text(system, "PowerRestorePolicy")
        yield self._of_the_maker(system, "PowerAutoOn")
        chassis = [self._path(link, "Links/Chassis") for link in self._list(self._part(system, "Links"), "Chassis")]
        for place in chassis[:1]:
            enclosure = self._optional(place) or {}
            power = self._optional(self._link(enclosure, "Power") or self._link(enclosure, "PowerSubsystem") or "")
            yield self._of_the_maker(power or {}, "PowerRestorePolicy")
        attributes = self._part(self._optional(self._link(system, "Bios") or "") or {}, "Attributes")
        yield from (self._text(attributes, key) for key in attributes if key.partition("_")[0] in _RESTORES_IN_BIOS)

    def _of_the_maker(self, document: _Document, key: str) -> str | None:
        """Return a maker's own text, from the part `Oem` of the document."""
        makers = [maker for maker in self._part(document, "Oem").values() if isinstance(maker, dict)]
        return next((self._text(maker, key) for maker in makers if key in maker), None)

    def boot_override(self) -> str | None:
        """Return the boot override in words, or ``none``; None if it isn't shown (DSP0268, ComputerSystem, Boot)."""
        boot = self._part(self._system(fresh=False), "Boot")
        enabled, target = (self._text(boot, f"BootSourceOverride{key}") for key in ("Enabled", "Target"))
        if enabled == "Disabled" or target == "None":
            return NO_OVERRIDE
        if enabled not in ("Once", "Continuous") or target is None:
            return None
        mode = self._text(boot, "BootSourceOverrideMode") or "in no mode that it names"
        return override(target.lower(), lasting=enabled == "Continuous", more=f"Redfish {enabled}, {mode}")

    # --- who may ---------------------------------------------------------------------------------------------------

    def access(self) -> BmcAccess:
        """Return our user's role, whether it may switch power, and the other enabled accounts, as far as we may see."""
        user = self._bmc.login.user
        self._system(fresh=False)  # only to raise if the login fails
        top = self._get(SERVICE_ROOT)
        path = self._link(top, "AccountService")
        service = self._optional(path) if path else None
        accounts = self._optional(self._link(service, "Accounts") or "") if service else None
        if accounts is None:
            return BmcAccess(user, "", None, None)
        others = []
        role = ""
        may_switch = None
        for member in self._listed(accounts)[:MOST_VISITS]:
            account = self._optional(member)
            if account is None:
                continue
            name = self._text(account, "UserName") or ""
            if name == user:
                role = self._text(account, "RoleId") or ""
                may_switch = self._may_switch(account, role)
            elif account.get("Enabled") is not False:  # an iLO doesn't say it: all its accounts are enabled
                others.append(name)
        return BmcAccess(user, role, may_switch, tuple(others))

    def _may_switch(self, account: _Document, role_name: str) -> bool | None:
        """Return whether the account's role may switch power, by its privileges or else its name; None if unknown."""
        link = self._link(self._part(account, "Links"), "Role")
        role = self._optional(link) if link else None
        if role is not None and "AssignedPrivileges" in role:
            privileges = [*self._list(role, "AssignedPrivileges"), *self._list(role, "OemPrivileges")]
            return any(privilege in _ALLOW_SWITCHING for privilege in privileges)
        return _ROLES.get(role_name.casefold())

    # --- documents -------------------------------------------------------------------------------------------------

    def _get(self, path: str) -> _Document:
        """Return the document at that path, with a few retries if the BMC is busy. An answer renews the limit."""
        pauses = list(_PAUSES)
        while True:
            self.last_asked = self._clock.now()
            try:
                answer = self._connector.get(path)
            except exceptions.HTTPError as refusal:
                if refusal.status_code in _ASK_AGAIN and pauses and self.limit.pause(pauses.pop(0)):
                    continue
                self.limit.answered()
                raise
            self.limit.answered()
            return self._document(answer, path)

    def _optional(self, path: str) -> _Document | None:
        """Return the document; None if the service has none there for this user."""
        try:
            return self._get(path) if path else None
        except exceptions.HTTPError as error:
            if error.status_code not in _MAY_LACK:
                raise
            return None

    def _document(self, answer: requests.Response, path: str) -> _Document:
        """Return the JSON object in an answer, whatever its content type."""
        try:
            document = json.loads(answer.content)
        except ValueError, RecursionError:
            kind = answer.headers.get("Content-Type", "no content type")
            begins = redaction.scrub(answer.content[:80].decode("utf-8", "replace"))
            raise ProtocolError(
                f"{self._bmc.who} answered {path} with {answer.status_code} and something that is no JSON ({kind}): "
                f"{begins!r}. Is another web server listening there, or Redfish switched off in it?",
                status=answer.status_code,
            ) from None
        if not isinstance(document, dict):
            raise self._invalid(path, document)
        return document

    def _pages(self, path: str) -> Iterator[_Document]:
        """Yield the pages of a collection (DSP0266, "Partial resource results")."""
        following: str | None = path
        for _ in range(MOST_PAGES):
            if following is None:
                return
            page = self._get(following)
            yield page
            link = page.get("Members@odata.nextLink")
            following = None if link is None else self._path(link, "Members@odata.nextLink")
        raise ProtocolError(f"{self._bmc.who}: {path} has more than {MOST_PAGES} pages")

    def _members(self, path: str | None) -> Iterator[str]:
        for page in self._pages(path) if path else ():
            yield from self._listed(page)

    def _listed(self, collection: _Document) -> list[str]:
        return [self._path(member, "Members") for member in self._list(collection, "Members")]

    def _link(self, document: _Document, key: str, *, needed: bool = False) -> str | None:
        value = document.get(key)
        if value is None:
            if needed:
                raise ProtocolError(f"{self._bmc.who} names no {key}: that is no Redfish service as we know it")
            return None
        return self._path(value, key)

    def _path(self, value: Any, where: str) -> str:
        """Return the path in a link. It must be on this service: our password goes nowhere else."""
        path = value.get("@odata.id") if isinstance(value, dict) else value
        if not isinstance(path, str) or not path.startswith("/") or path.startswith("//"):
            raise self._invalid(where, value)
        return str(path)

    def _part(self, document: _Document, key: str) -> _Document:
        return self._value(document, key, dict) or {}

    def _list(self, document: _Document, key: str) -> list[Any]:
        return self._value(document, key, list) or []

    def _text(self, document: _Document, key: str) -> str | None:
        return self._value(document, key, str)

    def _value[T](self, document: _Document, key: str, expected: type[T]) -> T | None:
        value = document.get(key)
        if value is not None and not isinstance(value, expected):
            raise self._invalid(key, value)
        return value

    def _invalid(self, where: str, value: Any) -> ProtocolError:
        shown = redaction.scrub(repr(value))[:80]
        return ProtocolError(f"{self._bmc.who}: {where} is {shown}, which Redfish does not allow there")

    # --- errors ----------------------------------------------------------------------------------------------------

    def meaning(self, error: Exception) -> SiteError:
        """Return the error to raise about the BMC. Errors of our own code are raised as they are."""
        who = self._bmc.who
        if_sent = _MAYBE_CARRIED_OUT if self._sent else ""
        if isinstance(error, exceptions.HTTPError):
            return self._refusal(error)
        if isinstance(error, TimedOut):
            if slowness := self.limit.slowness():
                return Unreachable(f"{who} is slow: {slowness}{if_sent}")
            return Unreachable(
                f"{who} gave no answer before the deadline: it has no power or network, is very slow, or HTTPS is "
                f"switched off in it; check its cable, address and port{if_sent}"
            )
        if isinstance(error, ProtocolError):
            return ProtocolError(f"{error}{if_sent}", status=error.status)
        if isinstance(error, SiteError):
            error.__context__ = None
            return error.with_traceback(None)
        if isinstance(error, PvehaError):
            raise error
        # sushy keeps the cause of its own ConnectionError as context only
        wrapped = error.__context__ if isinstance(error, exceptions.ConnectionError) else None
        if misread := protocol_error(who, "the request", wrapped or error):
            return ProtocolError(f"{misread}{if_sent}")
        cause = root(wrapped or error)
        if isinstance(cause, OSError):
            return Unreachable(f"{who}: {reason(cause)}; is Redfish (HTTPS) switched on in it?{if_sent}")
        raise error

    def _refusal(self, error: exceptions.HTTPError) -> SiteError:
        """Return the SiteError for an HTTP error. After a 401, that password isn't tried again."""
        status = int(error.status_code)
        who = self._bmc.who
        user = self._bmc.login.user
        listed = [_words(message) for message in error.extended_info or ()]
        words = " ".join(filter(None, listed)) or str(error.detail or "without a reason in Redfish's form")
        cause = redaction.scrub(words)[:300]
        if status == 401:
            return self._bmc.login.refused(
                f"{who} refused user {user!r} (401: {cause}): check user and password in the inventory, that the user "
                "may use Redfish, and that HTTP Basic is not switched off in the BMC (AccountService, HTTPBasicAuth)"
            )
        if status == 403:
            return AuthRefused(
                f"{who} refused this to user {user!r} (403: {cause}): give the user the role Operator "
                f"(privilege {_SWITCHING})"
            )
        if_sent = _MAYBE_CARRIED_OUT if self._sent and (status >= 500 or status == 408) else ""
        what = "did not carry out the command" if self._sent and not if_sent else "answered with an error"
        return ProtocolError(f"{who} {what}: {status}: {cause}{if_sent}", status=status)


def _words(message: _Document) -> str:
    """Return the text of a message in an error response. An iLO gives only the message's name and arguments."""
    if message.get("Message"):
        return str(message["Message"])
    name = str(message.get("MessageId") or message.get("MessageID") or "").rpartition(".")[2]
    arguments = message.get("MessageArgs")
    listed = ", ".join(map(str, arguments)) if isinstance(arguments, list) else ""
    return f"{name} ({listed})" if name and listed else name


def _is_event_log(log: _Document) -> bool:
    """Return whether this is the machine's event log.

    Older services have no LogEntryType (DSP2046, LogService), and Lenovo has several such logs (XCC 2.83;
    NVIDIA/libredfish c094c9e6, tests/mockups/lenovo).
    """
    name = str(log.get("Id", "")).upper()
    if log.get("LogEntryType") is not None:
        return log["LogEntryType"] == "SEL" or name in {"IML", "PLATFORMLOG"}
    return name in {"SEL", "IML", "LOG1"}


def _event(sensor: str, text: str) -> Event:
    """Return what happened, if both LogEntry.SensorType and the message say so; else "other"."""
    kind = sensor.casefold().replace(" ", "")
    words = text.casefold()
    if kind.startswith("watchdog"):
        if "reset" in words or "reboot" in words:
            return "watchdog reset"
        if "cycle" in words:
            return "watchdog power cycle"
        if "power" in words and ("off" in words or "down" in words):
            return "watchdog power off"
    if kind in ("powerunit", "systemacpipowerstate"):
        if "off" in words or "down" in words:
            return "power off"
        if words.rstrip(".").endswith(" on"):
            return "power on"
    return "other"


def _moment(created: str | None) -> float | None:
    """Return a Redfish date as epoch seconds, UTC if it has no zone; None if there is none or the clock wasn't set."""
    if created is None:
        return None
    with contextlib.suppress(ValueError, OverflowError):
        moment = datetime.fromisoformat(created)
        if moment.tzinfo is None:
            moment = datetime.fromisoformat(f"{created}+00:00")
        return moment.timestamp() if moment.year > 2000 else None
    return None


def _on_a_network(address: str) -> bool:
    """Return whether other machines could reach the address."""
    with contextlib.suppress(ValueError):
        return not (ip_address(address).is_link_local or ip_address(address).is_unspecified)
    return False


def _number(text: str) -> int:
    return int(text) if text.isdecimal() else 0


__all__ = ["NEW_REDFISH", "REDFISH", "RedfishBmc"]
