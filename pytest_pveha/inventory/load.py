"""Load an inventory file as a Site, or raise one error that lists everything wrong with it."""

import hashlib
import json
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from pytest_pveha.base import extensions
from pytest_pveha.base.errors import InventoryError
from pytest_pveha.inventory.cross_checks import broken_rules
from pytest_pveha.inventory.document import Document, InventoryFinding, Where, parse, read
from pytest_pveha.inventory.model import Inventory
from pytest_pveha.inventory.responsibility import CLOSED_NETWORK, COPY_NETWORK
from pytest_pveha.inventory.selected_guests import applied, listed, selectors, with_corrected_entries
from pytest_pveha.inventory.validation_errors import findings
from pytest_pveha.inventory.workload import Guest
from pytest_pveha.terms.consent_guests import ConsentGuests
from pytest_pveha.terms.found_guests import OFF, Found
from pytest_pveha.terms.levels import OF_UPDATE, Levels
from pytest_pveha.terms.permissions import Permissions
from pytest_pveha.terms.production import Mode, never_crashes


@dataclass(frozen=True)
class InventoryFile:
    """A site as its inventory describes it."""

    path: Path
    """The file's absolute path."""
    sha256: str
    """The checksum of the file's content when it was read."""
    model: Inventory
    """The inventory with its rules applied to the guests in ``found``."""
    _document: Document = field(repr=False, compare=False)
    own: tuple[Guest, ...] = ()
    """The test guests of the present plan or run."""
    chosen: Mode | None = None
    """How the command line wants production treated, if it says so."""
    only_write: frozenset[str] = frozenset()
    """The test guests on nodes that the consent doesn't name. They measure Ceph, and no test is aimed at them."""
    updating: bool = False
    """Whether the present plan or run is that of ``pveha update``."""
    renewing: bool = False
    """Whether that update renews the acceptance record."""
    kept_out: str = ""
    """The node that the update which it continues has left in maintenance."""
    found: Found | None = None
    """The cluster's guests, if the inventory has rules about them and the cluster was asked."""
    asks_for_consent: bool = field(default=False, kw_only=True)
    """Whether a plan proposes a new consent, which will replace the present one."""
    asked_for: Permissions = field(default_factory=Permissions)
    """What the consent that the present plan proposes is to allow, beyond the present one."""
    sealed_drills: Mapping[str, str] | None = None
    """The checksums of a standby's drills, if this is only a record's facts, which lack the commands behind them."""
    consent_guests: ConsentGuests = field(default_factory=ConsentGuests)
    """Whom the consent's ids and names stand for, if a plan or a run has asked."""
    _with_rules: Inventory | None = field(default=None, repr=False)

    @property
    def data(self) -> Mapping[str, Any]:
        """Return the file's keys and values as they are written. They may contain secrets."""
        return self._document.data

    def unconfirmed_host_key(self, node: str) -> int | None:
        """Return the line of the node's host key if it has the mark ``# confirm``, which earlier versions wrote."""
        where = ("nodes", node, "ssh", "host_key")
        if where not in self._document.places:
            return None
        line = self._document.line(where)
        return line if re.search(r"\s#\s*confirm:", self._document.text_of(line)) else None

    @property
    def written(self) -> Inventory:
        """Return the inventory as the file has it."""
        return self._with_rules or self.model

    @property
    def lacks_guests(self) -> bool:
        """Return whether it selects guests by rules, and the cluster's guests aren't known yet."""
        return self._with_rules is not None and self.found is None and self._has_rules

    @property
    def _has_rules(self) -> bool:
        return self.written.find_guests is not None or bool(selectors(self.written))

    def with_found(self, found: Found | None) -> InventoryFile:
        """Return the site with its rules applied to these guests."""
        written = self.written
        corrected = self.consent_guests.corrected
        if not self._has_rules and not corrected:
            return self
        model = applied(with_corrected_entries(written, corrected), found or {})
        return replace(self, model=model, found=found, _with_rules=written)

    def with_consent_guests(self, guests: ConsentGuests) -> InventoryFile:
        """Return the site with a consent that allows only the guests that it was given for."""
        return replace(self, consent_guests=guests).with_found(self.found)

    @property
    def listed(self) -> list[Guest]:
        """Return the file's entries of ``guests`` that apply at present."""
        return listed(self.written, self.found or {})

    @property
    def implied(self) -> frozenset[str]:
        """Return the guests that a consent covers without naming them.

        These are the test guests and the listed ones. Guests that only ``find_guests`` selects count if the run spares
        production, so that a new guest never crashes unasked.
        """
        guests = {guest.id for guest in (*self.own, *self.listed)}
        if self.model.find_guests is not None and never_crashes(self.production):
            guests |= {guest.id for guest in self.model.guests}
            guests |= {sid for sid, guest in (self.found or {}).items() if guest.state == OFF}
        return frozenset(guests)

    @property
    def production(self) -> Mode:
        """Return how the present plan or run treats production."""
        return self.chosen or self.model.production

    @property
    def own_ids(self) -> frozenset[str]:
        return frozenset(guest.id for guest in self.own)

    @property
    def tested(self) -> tuple[Guest, ...]:
        """Return the guests that destructive tests can be about: test guests, and the inventory's HA guests."""
        return (*self.own, *self.model.ha_guests)

    @property
    def name(self) -> str:
        return self.model.site.name

    @property
    def key(self) -> str:
        """Return the site's key on this machine: its name, and for a simulated site also the digest of its inventory's
        path.

        Simulated sites of two checkouts may have the same name.
        """
        return f"{self.name}-{self.digest}" if self.simulated else self.name

    @property
    def digest(self) -> str:
        """Return twelve hex digits that identify the inventory's path on this machine."""
        return hashlib.sha256(os.fsencode(os.path.realpath(self.path))).hexdigest()[:12]

    @property
    def simulated(self) -> bool:
        """Return whether the site is simulated."""
        return self.model.simulator is not None

    @cached_property
    def permitted(self) -> frozenset[str] | None:
        """Return the guests that may go down with their node: guests under test, and those in the consent. None means
        all.

        On a simulated site all may, unless there is a consent block.
        """
        consent = self.model.consent
        if (self.simulated and consent is None) or (consent is not None and consent.bystanders == ("all",)):
            return None
        return self.implied.union(consent.bystanders if consent else ())

    @property
    def levels(self) -> Levels:
        """Return the findings whose severity the inventory changes, each with its level and the reason.

        An update sets some levels of its own.
        """
        levels = {code: (changed.level, changed.reason) for code, changed in self.model.levels.items()}
        if self.updating:
            return Levels({**levels, **OF_UPDATE})
        return Levels(levels)

    @property
    def never_touch(self) -> frozenset[str]:
        """Return the guests and nodes that no fault may affect, even as a side effect."""
        consent = self.model.consent
        return frozenset((*consent.never_touch.guests, *consent.never_touch.nodes) if consent else ())

    @property
    def must_keep_running(self) -> frozenset[str]:
        """Return the guests that no consent lets us shut down or restart, and the nodes under ``never_touch``."""
        return self.never_touch | self.asked_for.keep_running

    @property
    def may_connect_copies(self) -> bool:
        """Whether restored copies may get a closed network. A proposed consent asks for that with any restore."""
        consent = self.model.consent
        return consent is None or self.asks_for_consent or self.network_of_copies in consent.faults

    @property
    def may_group_copies(self) -> bool:
        """Whether several restored copies may run at the same time. A proposed consent asks for that too."""
        consent = self.model.consent
        return consent is None or self.asks_for_consent or CLOSED_NETWORK in consent.faults

    @property
    def network_of_copies(self) -> str:
        """The consent's word for the closed network of copies. That for a standby covers no other copy."""
        return COPY_NETWORK if self.model.standby is None else CLOSED_NETWORK

    @property
    def may_restart(self) -> frozenset[str]:
        """Return the VMs that restart in place of a live migration. Only tests that spare production need that."""
        if (self.updating and not self.renewing) or not never_crashes(self.production):
            return frozenset()
        consent = self.model.consent
        return self.asked_for.restart.union(consent.restart_once if consent else ()) - self.must_keep_running

    @property
    def granted_restarts(self) -> list[str] | None:
        """Return the guests that healing may restart when it moves them home, or None if there is no limit."""
        consent = self.model.consent
        if consent is None or not never_crashes(self.production):
            return None
        granted = {*consent.clean_stops, *consent.stops_for_memory, *consent.restart_once} - self.must_keep_running
        return sorted(granted | self.own_ids)

    @property
    def may_stop_for_memory(self) -> frozenset[str]:
        """Return the guests that may be shut down if their node's guests don't fit on the other nodes."""
        consent = self.model.consent
        return self.asked_for.shut_down.union(consent.stops_for_memory if consent else ()) - self.must_keep_running

    @property
    def base(self) -> Path:
        """Return the folder for relative paths and secret references."""
        return self.path.parent

    def file(self, path: Path) -> Path:
        """Return a path of the inventory as an absolute path."""
        return self.base / path.expanduser()

    def refuse(self, where: Where, what: str, value: str | None = None) -> InventoryError:
        """Return the error about that key of the file.

        Args:
            value: what to write in place of the key's value.
        """
        return self._document.refuse([InventoryFinding(where, what, value=value)])

    def supplied(self, extra: Mapping[str, Any]) -> InventoryFile:
        """Return this site with the simulator's addresses, ports and credentials; file and checksum stay the same.

        Blocks are merged by key, and the entries of ``guests`` by ``id``; ``extra`` takes precedence.

        Raises:
            ValueError: the site is real, so its inventory may not be changed.
            InventoryError: the result is invalid.
        """
        if not self.simulated:
            raise ValueError("only a simulated cluster can be supplied with addresses")
        data = _merged(self._document.data, extra)
        return replace(self, model=checked(self._document, data), _with_rules=None).with_found(self.found)


def load(path: Path, raw: bytes | None = None) -> InventoryFile:
    """Load the site that this inventory file describes. Opens no other file, and none at all if ``raw`` is its content.

    Modules of installed packages are imported first, for the inventory may name their drivers.

    Raises:
        UsageError: such a module can't be imported.
        InventoryError: the file can't be read or is invalid. The message has a line ``FILE:LINE: key: what is wrong,
            what is expected`` for each finding.
    """
    extensions.load()
    document = read(path) if raw is None else parse(path, raw)
    return InventoryFile(path.absolute(), document.sha256, checked(document, document.data), document).with_found(None)


def described(data: Mapping[str, Any]) -> InventoryFile:
    """Return the site of data that was read from a cluster, and that doesn't say how to reach it.

    Raises:
        InventoryError: a value isn't one that an inventory may have.
    """
    path = Path("(what the cluster reports)")
    document = parse(path, json.dumps(data).encode())
    try:
        return InventoryFile(path.absolute(), document.sha256, Inventory.model_validate(document.data), document)
    except ValidationError as error:
        raise document.refuse(list(findings(error, Inventory, document.data, document))) from None


def checked(document: Document, data: Mapping[str, Any]) -> Inventory:
    """Return the model of a document's data; raise the error that lists everything wrong with it."""
    problems = list(document.findings)
    try:
        inventory = Inventory.model_validate(data)
    except ValidationError as error:
        reported = {finding.where for finding in problems}  # don't also report a refused value as missing
        problems += [finding for finding in findings(error, Inventory, data, document) if finding.where not in reported]
    else:
        if problems:
            raise document.refuse(problems)
        # rules between blocks only run on valid blocks, because their findings would otherwise mislead
        problems = list(broken_rules(inventory))
    if problems:
        raise document.refuse(problems) from None
    return inventory


def _merged(base: Any, extra: Any) -> Any:
    """Return ``base`` with ``extra`` merged in, key by key. Guests merge by id; other values are replaced."""
    if isinstance(extra, Mapping):
        base = base if isinstance(base, dict) else {}
        return {
            **base,
            **{
                key: _guests(base.get(key, ()), value) if key == "guests" else _merged(base.get(key), value)
                for key, value in extra.items()
            },
        }
    return tuple(_merged(None, item) for item in extra) if isinstance(extra, list | tuple) else extra


def _guests(base: Any, extra: Any) -> tuple[Any, ...]:
    supplied = {guest["id"]: guest for guest in extra}
    return tuple(_merged(guest, supplied.get(guest["id"], {})) for guest in base)
