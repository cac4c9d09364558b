"""Find out before anything moves whether the user's command will certainly fail. No check runs anything on a node."""

import re
import subprocess
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from pytest_pveha.faults.update_command import environment, for_node
from pytest_pveha.handles.node import Node
from pytest_pveha.terms.finding import define
from pytest_pveha.terms.refusals import refusal

WOULD_FAIL: Final = define(
    "update-command-unusable",
    "the update's command would fail, because it can't reach or doesn't name the node",
    "Make the command work without a terminal, from this machine and for this user. For an unknown host key, compare "
    "its fingerprint, and add it to ~/.ssh/known_hosts",
    "unsafe",
)

LOGS_IN = 8.0
"""Seconds after which an ssh that hasn't given up counts as logged in."""

LISTS = 60.0
"""Seconds for Ansible to list its hosts."""

_SSH_ERROR: Final = 255
_SSH_TAKES_VALUE: Final = re.compile(r"-[^BbcDEeFIiJLlmOoPpQRSWw]*[BbcDEeFIiJLlmOoPpQRSWw]")
"""A word whose last option has its value in the next word (ssh(1))."""
_PROMPTS: Final = ("-k", "-K", "-J", "--ask-pass", "--ask-become-pass", "--ask-vault-pass", "--ask-vault-password")


def require_usable(nodes: Sequence[Node]) -> None:
    """Raise PreflightRefused if the typed command would certainly fail for one of these nodes."""
    with ThreadPoolExecutor(max_workers=8) as pool:
        failures = list(pool.map(certain_failure, map(for_node, nodes)))
    for node, why in zip(nodes, failures, strict=True):
        if why:
            raise refusal(WOULD_FAIL, f"nothing was moved, because the command would fail for {node.name}", details=why)


def certain_failure(words: Sequence[str]) -> str:
    """Return why the command will fail; empty if that isn't certain. Only ssh and ansible-playbook are understood."""
    program = Path(words[0]).name if words else ""
    if program == "ssh":
        return _ssh_failure(words[0], _ssh_login(words[1:]))
    return _ansible_failure(words) if program == "ansible-playbook" else ""


def _ssh_login(words: Sequence[str]) -> list[str]:
    """Return ssh's options and destination, without the remote command. Options may also follow the destination."""
    login: list[str] = []
    has_destination = False
    rest = iter(words)
    for word in rest:
        if has_destination and (word == "--" or not word.startswith("-")):
            break
        login.append(word)
        if _SSH_TAKES_VALUE.fullmatch(word):
            login.append(next(rest, ""))
        elif not word.startswith("-"):
            has_destination = True
    return login


def _ssh_failure(program: str, login: Sequence[str]) -> str:
    """Return ssh's error if it can't log in; else empty. It opens no session, which could run a forced command."""
    shared = _run_within([program, "-O", "check", *login], LOGS_IN)
    if shared is not None and shared.returncode == 0:  # the command will use that open connection
        return ""
    ended = _run_within([program, "-N", "-o", "ControlPath=none", "-o", "ClearAllForwardings=yes", *login], LOGS_IN)
    return _last_line(ended) if ended is not None and ended.returncode == _SSH_ERROR else ""


def _ansible_failure(words: Sequence[str]) -> str:
    """Return why the playbook will fail: it prompts, can't list its hosts, or has none; else empty."""
    if prompts := [word for word in words if word in _PROMPTS]:
        return f"{prompts[0]} asks for a password, and the command has no terminal"
    if (ended := _run_within([*words, "--list-hosts"], LISTS)) is None:
        return ""
    if ended.returncode:
        return _last_line(ended)
    hosts_per_play = [int(count) for count in re.findall(r"hosts \((\d+)\):", ended.stdout)]
    if hosts_per_play and not any(hosts_per_play):
        return "no play has a host, so Ansible would do nothing; check its -i"
    return ""


def _run_within(words: Sequence[str], within: float) -> subprocess.CompletedProcess[str] | None:
    """Run the words as the command will run. Return None if they haven't ended in time."""
    try:
        return subprocess.run(
            words,
            env=environment(),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=within,
            start_new_session=True,
            check=False,
        )
    except subprocess.TimeoutExpired, OSError:
        return None


def _last_line(ended: subprocess.CompletedProcess[str]) -> str:
    lines = [line.strip() for line in ended.stderr.splitlines() if line.strip()]
    return lines[-1][:200] if lines else f"it ended with exit code {ended.returncode}"
