"""Find out how the power of a node without a BMC can be switched: propose what fits, and ask the user."""

import shlex
from collections.abc import Callable, Mapping
from functools import partial
from types import MappingProxyType
from typing import Any

from pydantic import ValidationError

from pytest_pveha.cli.describe.draft import Draft, Machine
from pytest_pveha.cli.describe.interview import Person
from pytest_pveha.cli.describe.yaml_text import in_line
from pytest_pveha.inventory.hardware import Node
from pytest_pveha.inventory.sealed_facts import with_tuples

AGENTS: Mapping[str, tuple[str, ...]] = {
    "kvm": ("fence_pve", "fence_virsh"),
    "qemu": ("fence_pve", "fence_virsh"),
    "vmware": ("fence_vmware_rest",),
}
"""A hypervisor, as systemd-detect-virt(1) names it → the agents that may fit. Proxmox VE and libvirt look alike."""

_OPTIONS: Mapping[str, Mapping[str, str]] = {
    "fence_pve": {"pve_node_auto": "1"},
    "fence_vmware_rest": {"ssl": "1"},
    "fence_ipmilan": {"lanplus": "1"},
}
"""What these agents usually need (their manual pages, fence-agents 4.12.1)."""

_OWN_CERTIFICATE = "fence_pve accepts Proxmox's own certificate only with the option ssl_insecure set to 1"
_LOGIN = {"user": "NAME", "password": "REFERENCE"}

Blocks = dict[str, dict[str, Any]]
"""Node → the keys to add to it."""


def choose_power(draft: Draft, person: Person | None, bmc_login: Mapping[str, str] = MappingProxyType({})) -> None:
    """Give each node without a BMC the power control that the user chooses, or list the choices once.

    ``chosen`` has each node's new inventory keys, such as ``bmc``. It is None if nobody has chosen.
    """
    machines = draft.without_bmc
    chosen = _ask_for_choice(machines, person, bmc_login) if machines and person is not None else None
    if chosen is None:
        for hypervisor in dict.fromkeys(machine.hypervisor for machine in machines.values()):
            _list_choices(draft, hypervisor)
        return
    for name in machines:
        if not chosen.get(name):
            draft.note("nodes", name, line="no power control: tests lose this node by isolation, and cut no power")
        else:
            for key, block in chosen[name].items():
                draft.put("nodes", name, key, value=block)
            draft.unread.pop(("nodes", name, "bmc"), None)


def _list_choices(draft: Draft, hypervisor: str) -> None:
    """Add comments to the draft with the power controls that fit the nodes on that hypervisor ("" is hardware)."""
    machines = {name: machine for name, machine in draft.without_bmc.items() if machine.hypervisor == hypervisor}
    finding = f"no BMC was found on {', '.join(machines)}"
    if all(machine.has_bmc for machine in machines.values()):
        finding = f"the BMCs of {', '.join(machines)} couldn't be read"
    if hypervisor:
        finding += f" (virtual, {hypervisor})"
    draft.lack("nodes", line=f"{finding}; give each one of these keys, or tests lose it by isolation")
    if not hypervisor:
        draft.note("nodes", line=f"  bmc: {in_line({'address': 'ADDRESS', **_LOGIN})}")
    for agent in AGENTS.get(hypervisor, ("fence_NAME",)):
        line = f"  bmc: {in_line(_agent_block(agent, 'ADDRESS', 'PLUG', _LOGIN, _OPTIONS.get(agent, {})))}"
        plugs = {name: plug for name, machine in machines.items() if (plug := _plug(agent, name, machine))}
        if plugs:
            line += f"  # PLUG is probably {in_line(plugs)}"
        if agent == "fence_pve":
            line += f"  # {_OWN_CERTIFICATE}"
        draft.note("nodes", line=line)
    if not hypervisor:
        draft.note("nodes", line='  pdu: {"off": [COMMAND], "on": [COMMAND]}  # or by hand, operator: {who: NAME}')


def _introduce(machines: Mapping[str, Machine], person: Person) -> str:
    """Tell the user what was found about these nodes' BMCs and hypervisors. Return the choice that fits best."""
    unread = [name for name, machine in machines.items() if machine.has_bmc]
    if unread:
        person.say(f"These nodes have a BMC whose address couldn't be read: {', '.join(unread)}.")
    if without := [name for name in machines if name not in unread]:
        person.say(f"No BMC was found on {', '.join(without)}.")
    if virtual := [name for name, machine in machines.items() if machine.hypervisor]:
        person.say(f"These are VMs, so a fence agent can switch them at their hypervisor: {', '.join(virtual)}.")
    if unread:
        return "bmc"
    return "agent" if virtual else "none"


def _ask_for_choice(machines: Mapping[str, Machine], person: Person, bmc_login: Mapping[str, str]) -> Blocks | None:
    """Ask how these nodes' power is switched, until the answer is valid. Return each node's keys; None if skipped."""
    default = _introduce(machines, person)
    choices = _choices(bmc_login)
    for word, (meaning, _) in choices.items():
        person.say(f"  {word:<10}{meaning}")
    while word := person.ask("How should tests switch their power?", default).lower():
        if word not in choices:
            person.say(f"Type one of: {', '.join(choices)}.")
            continue
        _, ask_details = choices[word]
        try:
            blocks = ask_details(machines, person)
            for block in blocks.values():
                Node.model_validate(with_tuples(block))  # raises if the answers give no valid node
        except ValidationError as error:
            first = error.errors()[0]
            person.say(f"That can't be used: {'.'.join(map(str, first['loc']))}: {first['msg']}")
        except ValueError as error:
            person.say(f"That can't be used: {error}")
        else:
            return blocks
    return None


def _agent(machines: Mapping[str, Machine], person: Person) -> Blocks:
    """Ask for a fence agent, its login and each node's outlet or VM, and return the nodes' blocks."""
    fitting = next((AGENTS[machine.hypervisor] for machine in machines.values() if machine.hypervisor in AGENTS), ())
    examples = " or ".join(fitting or ("fence_apc_snmp", "fence_amt_ws"))
    agent = person.ask(f"Fence agent of the package fence-agents, such as {examples}", fitting[0] if fitting else "")
    places = {}
    address = ""
    for name, machine in machines.items():
        address = person.ask(f"Address of the device or hypervisor that switches {name}", address)
        places[name] = address, person.ask(f"Outlet or VM of {name} there (empty: none)", _plug(agent, name, machine))
    login: dict[str, Any] = {}
    if user := person.ask("User there (empty: none)"):
        login = {"user": user, "password": person.secret("fence-password", "That user's password")}
    elif agent.endswith("_snmp"):
        login = {"secrets": {"community": person.secret("fence-community", "SNMP community that may switch")}}
    if agent == "fence_pve":
        person.say(f"{_OWN_CERTIFICATE}.")
    usual = " ".join(f"{name}={value}" for name, value in _OPTIONS.get(agent, {}).items())
    words = shlex.split(person.ask(f"Other options as NAME=VALUE; `man {agent}` lists them", usual))
    options = {name: value for name, _, value in (word.partition("=") for word in words)}
    return {name: {"bmc": _agent_block(agent, *place, login, options)} for name, place in places.items()}


def _agent_block(
    agent: str, address: str, plug: str, login: Mapping[str, Any], options: Mapping[str, str]
) -> dict[str, Any]:
    block = {"driver": "fence_agent", "address": address, **login, "plug": plug, "options": dict(options)}
    return {"driver": "fence_agent", "agent": agent, **{key: value for key, value in block.items() if value}}


def _plug(agent: str, name: str, machine: Machine) -> str:
    """Return what the hypervisor probably calls the VM. libvirt gives a VM its domain's UUID."""
    return {"fence_virsh": machine.uuid, "fence_vmware_rest": name}.get(agent, "")


def _bmc(given: Mapping[str, str], machines: Mapping[str, Machine], person: Person) -> Blocks:
    addresses = {name: person.ask(f"Address of the BMC of {name} (empty: it has none)") for name in machines}
    user = given.get("user") or person.ask("User of these BMCs, who may switch power", "pveha")
    login = {"user": user, "password": given.get("password") or person.secret("bmc-password", "That user's password")}
    return {name: {"bmc": {"address": address, **login}} for name, address in addresses.items() if address}


def _commands(machines: Mapping[str, Machine], person: Person) -> Blocks:
    """Ask for each node's commands that switch its power, and return the nodes' ``pdu`` blocks."""
    person.say("This machine runs these commands without a shell. The inventory shows them, so leave passwords out.")
    blocks: Blocks = {}
    for name in machines:
        if off := person.ask(f"Command that switches {name} off (empty: there is none)"):
            on = person.ask(f"Command that switches {name} on")
            status = person.ask(f"Command that prints on or off for {name} (empty: there is none)")
            optional = {"status": shlex.split(status)} if status else {}
            blocks[name] = {"pdu": {"off": shlex.split(off), "on": shlex.split(on), **optional}}
    return blocks


def _operator(machines: Mapping[str, Machine], person: Person) -> Blocks:
    who = person.ask("Who pulls the power cables")
    return {name: {"operator": {"who": who}} for name in machines}


def _choices(bmc_login: Mapping[str, str]) -> dict[str, tuple[str, Callable[[Mapping[str, Machine], Person], Blocks]]]:
    """Return each word that the user may type, with its meaning and its further questions."""
    return {
        "agent": ("a fence agent switches a PDU, a hypervisor or Intel AMT", _agent),
        "command": ("your own commands switch a PDU or a smart plug", _commands),
        "operator": ("a person pulls the power cables when a test asks", _operator),
        "bmc": ("they do have BMCs that speak IPMI, and you type the addresses", partial(_bmc, bmc_login)),
        "none": ("no power is cut: a test isolates the node, and its watchdog resets it", lambda machines, person: {}),
    }
