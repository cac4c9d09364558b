"""The page's ``pveum`` commands, typed on simulated clusters, give the API token what the product asks for."""

import re
import shlex
from argparse import ArgumentParser
from pathlib import Path

import pytest

from pytest_pveha.run.planning.token_roles import RESTORES, RUNS, restore_commands, token_commands
from pytest_pveha.sim.world.access import TOKEN, AccessControl, privileges
from tests.support.api_kit import FIRST, THIRD, observer_of, said_against
from tests.support.servers_kit import small_site

DOCS = Path(__file__).parents[2] / "docs"
PAGES = (DOCS / "how-to" / "test-a-real-cluster.md", DOCS / "reference" / "access.md")
COMMANDS = [
    shlex.split(line)
    for page in PAGES
    for block in re.findall(r"^```sh\n(.*?)^```", page.read_text(encoding="utf-8"), re.M | re.S)
    for line in block.splitlines()
    if line.startswith("pveum ")
]


def test_the_page_has_what_init_prints() -> None:
    """There is one list of rights, and the page shows it."""
    printed = [shlex.split(line) for line in (*token_commands(), *restore_commands())]
    assert COMMANDS[: len(printed)] == printed


def typed(access: AccessControl, words: list[str]) -> None:
    """What ``pveum`` makes of these words (pve-access-control 9.1.1, CLI/pveum.pm); other words are an error."""
    parser = ArgumentParser(exit_on_error=False)
    verbs = parser.add_subparsers(dest="what", required=True)
    user, role, acl = (
        verbs.add_parser(name).add_subparsers(dest="verb", required=True) for name in ("user", "role", "acl")
    )
    user.add_parser("add").add_argument("userid")
    token = user.add_parser("token").add_subparsers(dest="how", required=True).add_parser("add")
    for name in ("userid", "tokenid"):
        token.add_argument(name)
    token.add_argument("--privsep", choices="01", default="1")
    added = role.add_parser("add")
    added.add_argument("roleid")
    added.add_argument("--privs", type=lambda text: frozenset(re.split("[ ,;]+", text)))
    changed = acl.add_parser("modify")
    changed.add_argument("path")
    changed.add_argument("--users", required=True)
    changed.add_argument("--roles", required=True)
    said = parser.parse_args(words[1:])
    if said.what == "role":
        assert not re.match("PVE", said.roleid, re.IGNORECASE), "PVE keeps such names for its own roles (API2/Role.pm)"
        assert said.privs <= access.known, f"PVE knows no {said.privs - access.known}"
        access.roles[said.roleid] = said.privs
    elif said.what == "acl":
        for role_name in said.roles.split(","):
            assert role_name in access.roles
            access.grant(said.path, said.users, role_name)
    elif said.verb == "token" and said.privsep == "0":
        access.full_tokens.add(f"{said.userid}!{said.tokenid}")


@pytest.mark.parametrize("version", ["9.1.9", "8.4.14"])
def test_the_pages_commands_are_enough(version: str) -> None:
    """All that ``pveha check`` asks of the token is granted, on each path, also where a guest has roles of its own."""
    world = small_site(backup={"storage": "pbs1"}, version=version)
    world.access = AccessControl(privileges(version))
    eight = version.startswith("8")
    for words in COMMANDS:
        typed(world.access, [re.sub(r"VM\.GuestAgent\.\w+", "VM.Monitor", word) if eight else word for word in words])
    assert "VM.Audit" in world.access.permissions("/vms/103", TOKEN)
    assert said_against(observer_of(world, FIRST, THIRD)) == []


def test_the_first_block_is_enough_without_canaries_and_backups() -> None:
    """What is missing then is only what the page says that those need."""
    world = small_site(backup={"storage": "pbs1"})
    world.access = AccessControl(privileges("9.1.9"))
    for words in COMMANDS[:4]:
        typed(world.access, words)
    missing = said_against(observer_of(world, FIRST, THIRD))
    assert [line.partition(":")[0] for line in missing] == [
        "Our API token may count the canaries' writes",
        "Our API token sees the guests' backups",
    ]


NOT_ASKED = {"Mapping.Audit", "Mapping.Use", "SDN.Use"}
"""Needed only for guests with mapped devices or SDN networks, which the small site doesn't have."""


@pytest.mark.slow
@pytest.mark.parametrize("privilege", sorted({*RUNS, *RESTORES} - NOT_ASKED))
def test_no_right_is_too_much(privilege: str) -> None:
    """Without any one of them, more is refused than without the other role."""
    commands = [shlex.split(line) for line in token_commands()]
    commands += [shlex.split(line) for line in restore_commands()] if privilege in (*RESTORES, "VM.Migrate") else []

    def refused(without: str) -> list[str]:
        world = small_site(backup={"storage": "pbs1"})
        world.access = AccessControl(privileges("9.1.9"))
        for words in commands:
            typed(world.access, [" ".join(part for part in word.split() if part != without) for word in words])
        return said_against(observer_of(world, FIRST, THIRD), spare=privilege == "VM.Migrate")

    assert len(refused(privilege)) > len(refused(""))
