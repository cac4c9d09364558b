"""``pveha init --update``: what has changed on a site since it was described."""

import argparse
import dataclasses
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.confirm_host_keys import confirm_host_keys
from pytest_pveha.cli.describe import describe
from pytest_pveha.cli.describe.access import KNOWN_HOSTS, SSH_PORT, Access
from pytest_pveha.cli.describe.changes import InventoryChange, apply, changes, only_listed
from pytest_pveha.cli.describe.draft import Draft, by_id, value_at
from pytest_pveha.cli.describe.files import data_of, record_of, record_text, recorded, updated
from pytest_pveha.cli.describe.forwards import Forwards
from pytest_pveha.cli.output import say, write_file
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.inventory.values import host_port

UNCHANGED = 0
WRITTEN = 0
CHANGED = 1
CANT_TELL = 6


def update(path: Path, options: argparse.Namespace) -> int:
    """Read the site again, and print how it differs from the record of what ``pveha init`` found last time.

    With ``--write``, bring the inventory and that record up to date. Return the exit code.
    """
    inventory = load(path)
    inventory_data = by_id(data_of(path))
    old_record = recorded(path)
    forwards = options.forwards or _recorded_forwards(old_record)
    way_in = _way_in(inventory, forwards, options, old_record["inventory"] if old_record else inventory_data)
    trusted = partial(confirm_host_keys, asks=not options.no_questions)
    description = describe.describe(way_in, trusted, say=lambda what: None, any_size=True)
    if old_record is None:
        say(f"{record_of(path)} is missing, so the cluster is compared with the inventory itself")
        old_inventory = _common(inventory_data, description.draft.data)
        old_simulator = description.simulator
    else:
        old_inventory = old_record["inventory"]
        old_simulator = old_record["simulator"]
    _doubt_vanished_bmcs(old_inventory, description.draft)
    inventory_changes = list(changes(old_inventory, description.draft))
    simulator_changes = list(
        changes(_without_daily_changes(old_simulator), Draft(_without_daily_changes(description.simulator)))
    )
    _print_changes(inventory_changes, simulator_changes, description.draft)
    record_is_outdated = inventory_changes or old_simulator != description.simulator or old_record is None
    if options.write and record_is_outdated:
        count = _write_changes(path, inventory, inventory_data, inventory_changes, description.draft)
        record: dict[str, Any] = {"forwards": str(forwards)} if forwards else {}
        record |= {"inventory": _new_record(old_inventory, description.draft), "simulator": description.simulator}
        write_file(record_of(path), record_text(record).encode(), private=True)
        say(f"written: {path} ({count} changes), {record_of(path)}")
        return WRITTEN
    if inventory_changes or simulator_changes:
        return CHANGED
    if description.draft.unread:
        return CANT_TELL
    say(f"nothing has changed on {inventory.name}")
    return UNCHANGED


def _recorded_forwards(record: Mapping[str, Any] | None) -> Path | None:
    return Path(record["forwards"]) if record and "forwards" in record else None


def _doubt_vanished_bmcs(old_inventory: Mapping[str, Any], now: Draft) -> None:
    """Mark each BMC that its node no longer shows as unread, not as removed: the node may only lack ipmitool."""
    for name in now.without_bmc:
        if value_at(old_inventory, ("nodes", name, "bmc")):
            now.unread.setdefault(("nodes", name, "bmc"), "the node shows no BMC any more")


def _write_changes(path: Path, inventory: InventoryFile, data: Any, changed: list[InventoryChange], now: Draft) -> int:
    """Write the changes into the inventory, except where the user has edited it. Return how many were written."""
    needs_no_guest_list = inventory.model.find_guests is not None or inventory.model.standby is not None
    to_apply, edited_by_hand = apply(only_listed(changed, data) if needs_no_guest_list else changed, data)
    for change in edited_by_hand:
        say(f"kept as it is in {path}: {'.'.join(change.where)}")
    if to_apply:
        write_file(path, updated(path, to_apply, now).encode(), private=True)
    return len(to_apply)


def _print_changes(changed: list[InventoryChange], elsewhere: list[InventoryChange], now: Draft) -> None:
    """Print the changes of the inventory, the further ones of its simulated copy, and what couldn't be read."""
    printed = {change.where for change in changed}
    for change in changed + [change for change in elsewhere if change.where not in printed]:
        say(str(change))
    for where, why in now.unread.items():
        say(f"{'.'.join(where)}: can't tell, {why}")


def _way_in(inventory: InventoryFile, forwards: Path | None, options: argparse.Namespace, old_inventory: Any) -> Access:
    """Return the inventory's access with the command's options, and the addresses at which we found the nodes."""
    way_in = access(inventory, forwards, options.fingerprint)
    return dataclasses.replace(
        way_in,
        ssh_port=options.ssh_port or way_in.ssh_port,
        ssh_jump=options.ssh_jump or way_in.ssh_jump,
        known_hosts=str(options.known_hosts.expanduser().absolute()) if options.known_hosts else way_in.known_hosts,
        # the inventory then has forwarded addresses, not the nodes'
        known_addresses={} if forwards else _addresses(old_inventory),
    )


def access(inventory: InventoryFile, forwards: Path | None, renewed: str | None) -> Access:
    """Return how the inventory reaches its site. The first node's SSH settings and the first BMC login serve for all.

    Args:
        renewed: the fingerprint of a certificate that isn't in the inventory yet.
    """
    api = inventory.model.cluster.api
    if inventory.simulated or api is None or api.token_id is None or api.token_secret is None:
        raise UsageError(
            f"{inventory.path}: is simulated or has no Proxmox API, so there is nothing to compare it with"
        )
    nodes = list(inventory.model.nodes.values())
    bmc = next((node.bmc for node in nodes if node.bmc and node.bmc.password), None)
    login: dict[str, Any] = {"bmc_user": bmc.user or "", "bmc_password": _reference(bmc.password)} if bmc else {}
    return Access(
        tuple(host_port(endpoint, 8006) for endpoint in api.endpoints),
        api.token_id,
        _reference(api.token_secret),
        inventory.base,
        (*api.fingerprints.values(), *([renewed] if renewed else ())),
        ca_file=str(api.ca_file or ""),
        ssh_user=nodes[0].ssh.user,
        ssh_sudo=nodes[0].ssh.sudo,
        ssh_key=str(nodes[0].ssh.key_file or ""),
        forwards=Forwards.read(forwards) if forwards else Forwards(),
        ssh_port=SSH_PORT if forwards else nodes[0].ssh.port,
        ssh_jump=nodes[0].ssh.jump or "",
        known_hosts=str(nodes[0].ssh.known_hosts or KNOWN_HOSTS),
        host_keys=tuple(_confirmed_host_keys(inventory)),
        **login,
    )


def _confirmed_host_keys(inventory: InventoryFile) -> Iterator[str]:
    for name, node in inventory.model.nodes.items():
        if node.ssh.host_key and not inventory.unconfirmed_host_key(name):
            yield node.ssh.host_key


def _addresses(data: Mapping[str, Any]) -> dict[str, str]:
    return {name: node["address"] for name, node in data.get("nodes", {}).items() if "address" in node}


def _reference(secret: Any) -> str:
    return f"{secret.kind}:{secret.source}"


def _common(written: Any, found: Any) -> Any:
    """Return what the inventory says about the keys that were found on the site."""
    if isinstance(written, Mapping) and isinstance(found, Mapping):
        return {key: _common(item, found[key]) for key, item in written.items() if key in found}
    return written


def _new_record(before: Mapping[str, Any], now: Draft) -> dict[str, Any]:
    """Return the new record: what was found now, and of what couldn't be read, what was found before."""
    for where in now.unread:
        if (old := value_at(before, where)) is not None:
            now.put(*where, value=old)
    return now.data


def _without_daily_changes(copy: Mapping[str, Any]) -> dict[str, Any]:
    """Return the simulated copy without what changes every day: where guests run, their tags and pools."""
    left_out = ("id", "node", "tags", "pool")
    guests = {
        guest["id"]: {key: item for key, item in guest.items() if key not in left_out} for guest in copy["guests"]
    }
    return {**copy, "guests": guests}
