"""Users, groups and names: whoami, id, getent. Wording: GNU coreutils 9.1, glibc 2.36."""

from pytest_pveha.sim.servers import generated_files
from pytest_pveha.sim.servers.accounts import ACCOUNTS, FILES, GROUPS, group_line
from pytest_pveha.sim.servers.commands.registry import command
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.shell import Invocation, Result

_UNKNOWN = 2
"""The status of getent(1) for a key that the database has not."""


@command("whoami")
def _whoami(_: Invocation) -> Result:
    return Result(out="root\n")


@command("id")
def _id(call: Invocation) -> Result:
    letters = {letter for arg in call.args if arg.startswith("-") for letter in arg[1:]}
    name = next((arg for arg in call.args if not arg.startswith("-")), "root")
    account = ACCOUNTS.get(name)
    if account is None:
        return Result(1, err=f"id: ‘{name}’: no such user\n")
    group = next(group_name for group_name, gid in GROUPS.items() if gid == account.gid)
    if "u" in letters:
        return Result(out=f"{account.name if 'n' in letters else account.uid}\n")
    if letters & {"g", "G"}:
        return Result(out=f"{group if 'n' in letters else account.gid}\n")
    own = f"{account.gid}({group})"
    return Result(out=f"uid={account.uid}({account.name}) gid={own} groups={own}\n")


@command("getent")
def _getent(call: Invocation) -> Result:
    match call.args:
        case ["ahosts" | "ahostsv4", name]:
            return _hosts(call.facts, name)
        case ["passwd" | "group" as database]:
            return Result(out=FILES[f"/etc/{database}"])
        case ["passwd", name]:
            return Result(out=ACCOUNTS[name].line) if name in ACCOUNTS else Result(_UNKNOWN)
        case ["group", name]:
            return Result(out=group_line(name)) if name in GROUPS else Result(_UNKNOWN)
    return Result(1, err="Unknown database: " + " ".join(call.args[:1]) + "\n")


def _hosts(facts: NodeFacts, name: str) -> Result:
    """Look the name up in /etc/hosts."""
    rows = (line.partition("#")[0].split() for line in (generated_files.content(facts, "/etc/hosts") or "").split("\n"))
    row = next((row for row in rows if name in row[1:]), None)
    if row is None:
        return Result(_UNKNOWN)
    address = row[0]
    return Result(out=f"{address:<15} STREAM {row[1]}\n{address:<15} DGRAM  \n{address:<15} RAW    \n")
