"""``pveha init``: describe a site in a new inventory, or show what has changed on it since."""

from __future__ import annotations

import argparse
import getpass
import os
import re
from collections import Counter
from contextlib import suppress
from copy import deepcopy
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_pveha.cli.output import instructions, prose, say
from pytest_pveha.cli.questions import ask, ask_secret, confirm
from pytest_pveha.errors import TokenRefused, UsageError
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.pasting import shell_word

if TYPE_CHECKING:
    from pytest_pveha.cli.describe.access import Access
    from pytest_pveha.cli.describe.describe import Description
    from pytest_pveha.cli.describe.draft import Draft
    from pytest_pveha.cli.init_packages import MissingPackages

TOKEN, BMC = "PVEHA_TOKEN_SECRET", "PVEHA_BMC_PASSWORD"
"""Environment variables with secrets."""
_KEYS = ("id_ed25519", "id_ecdsa", "id_rsa")


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "init",
        help="write a cluster's inventory, or show what has changed there",
        description=(
            "Reads a cluster through its API and its nodes, writes its inventory, and overwrites no file. Without an "
            "API token it prints the commands that make one. Guesses are marked `guess:`, and what no machine knows is "
            "asked for or marked `missing:`. With --update it compares the cluster with the inventory that it wrote. "
            "Exit code 0: written, or nothing has changed; 1: the cluster has changed, and nothing was written; "
            "6: the cluster does not answer."
        ),
    )
    parser.add_argument("site", metavar="URL", help="the API of any node, like https://pve1.example:8006")
    parser.add_argument("--output", metavar="FILE", type=Path, help="the new inventory; default: CLUSTER.yml")
    parser.add_argument("--token-id", metavar="ID", help="the API token, like pveha@pve!run, which is the default")
    parser.add_argument("--token-file", metavar="FILE", type=Path, help=f"its secret; default: the variable {TOKEN}")
    parser.add_argument(
        "--fingerprint", metavar="SHA256", help="that node's certificate, as `pvenode cert info` shows it"
    )
    parser.add_argument("--ca-file", metavar="FILE", type=Path, help="instead: a copy of /etc/pve/pve-root-ca.pem")
    parser.add_argument(
        "--ssh-user", metavar="NAME", default="root", help="who logs in to the nodes; any user but root needs sudo"
    )
    parser.add_argument("--ssh-key", metavar="FILE", type=Path, help="that user's key; default: the agent's")
    parser.add_argument("--ssh-port", metavar="PORT", type=_port, help="the nodes' SSH port; default: 22")
    parser.add_argument(
        "--ssh-jump",
        metavar="USER@HOST",
        type=ssh_jump,
        help="a jump host that is in ~/.ssh/known_hosts; may end with :PORT",
    )
    parser.add_argument("--bmc-user", metavar="NAME", help="the user of the nodes' BMCs")
    parser.add_argument(
        "--bmc-password-file", metavar="FILE", type=Path, help=f"the password; default: the variable {BMC}"
    )
    parser.add_argument(
        "--forwards", metavar="FILE", type=Path, help="how ports of a cluster behind a forwarder are reached"
    )
    parser.add_argument("--no-questions", action="store_true", help="ask nothing, and mark what is missing")
    parser.add_argument("--list-guests", action="store_true", help="also list each HA guest, with guessed probes")
    parser.add_argument("--update", action="store_true", help="compare the cluster with this inventory instead of URL")
    parser.add_argument("--write", action="store_true", help="with --update: also bring the inventory up to date")
    parser.set_defaults(run=run)


def _port(text: str) -> int:
    if not text.isdecimal() or not 0 < int(text) < 2**16:
        raise argparse.ArgumentTypeError(f"{text!r} is not a port; expected a number from 1 to 65535")
    return int(text)


def ssh_jump(text: str) -> str:
    """Parse the value of ``--ssh-jump``."""
    from pytest_pveha.inventory.values import jump_host

    try:
        return jump_host(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def run(options: argparse.Namespace) -> int:
    """Read the cluster and write its inventory; with ``--update``, compare it with an existing one instead."""
    if options.update:
        from pytest_pveha.cli.init_update import update

        return update(Path(options.site), options)
    if options.write:
        raise UsageError("--write needs --update; a new inventory is written without it")
    from pytest_pveha.cli.describe.describe import describe
    from pytest_pveha.cli.init_packages import MissingPackages

    site, packages = _Site(options), MissingPackages(asks=not options.no_questions)
    access = site.access()
    try:
        description = describe(
            access, site.trusted, lambda what: say(f"reading: {what}"), about_trust=prose, logged_in=packages.announce
        )
    except TokenRefused as error:
        raise TokenRefused(f"{error} {site.discard_token(access.token_secret)}") from None
    _write(site.path(description.draft), description, site, packages)
    return 0


class _Site:
    """Collects the user's input: options, secrets, and answers."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.base = options.output.absolute().parent if options.output else Path.cwd()
        self._has_typed_token = False

    def access(self) -> Access:
        """Return how to reach the site. This may ask the user for the token, and to confirm the certificate."""
        from pytest_pveha.cli.describe.access import SSH_PORT, Access
        from pytest_pveha.cli.describe.forwards import Forwards

        options = self.options
        forwards = Forwards.read(options.forwards) if options.forwards else Forwards()
        host, port = api_endpoint(options.site)
        place = forwards.to(host, port)
        if place is None:
            raise UsageError(f"{options.forwards}: doesn't say how to reach {host}:{port}")
        token = self._token()
        fingerprint = "" if options.ca_file else options.fingerprint or self._certificate(*place)
        return Access(
            (place,),
            options.token_id or _default_token(),
            token,
            self.base,
            (fingerprint,) if fingerprint else (),
            ca_file=self._name_in_inventory(options.ca_file),
            ssh_user=options.ssh_user,
            ssh_sudo=options.ssh_user != "root",
            ssh_key=self._name_in_inventory(options.ssh_key or _own_key()),
            bmc_user=options.bmc_user or "",
            bmc_password=self._bmc_password() or f"env:{BMC}",
            forwards=forwards,
            ssh_port=options.ssh_port or SSH_PORT,
            ssh_jump=options.ssh_jump or "",
        )

    def trusted(self, draft: Draft) -> None:
        """Ask the user to confirm the nodes' host keys before the first SSH login."""
        self.path(draft)  # raises now, before any login, if the inventory can't be written
        if self.options.no_questions or not draft.unconfirmed:
            return
        from pytest_pveha.handles.wire.first_contact import fingerprint_of

        prose(
            "The nodes show these SSH host keys; `ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub` prints them there:"
        )
        for where in draft.unconfirmed:
            say(f"  {where[1]:<16}{fingerprint_of(draft.get(*where))}")
        if not confirm("Are they right?"):
            raise UsageError("stopped before any SSH login, and nothing was written; find out why the host keys differ")
        draft.unconfirmed.clear()

    def path(self, draft: Draft) -> Path:
        """Return where the inventory goes. UsageError if something is there already."""
        from pytest_pveha.cli.describe.files import record_of

        path: Path = self.options.output or Path(f"{draft.get('site', 'name')}.yml")
        for taken in (path, record_of(path)):
            if taken.exists():
                raise UsageError(
                    f"{taken}: exists already, and no file is overwritten; name another one with --output, or type: "
                    f"pveha init --update {shell_word(path)}"
                )
        if not path.absolute().parent.is_dir():
            raise UsageError(f"{path.parent}: there is no such folder; make it first")
        return path

    def say(self, line: str) -> None:
        prose(line)

    def confirm(self, text: str) -> bool:
        return confirm(text)

    def ask(self, text: str, default: str = "") -> str:
        """Return the answer to a question; empty if the user leaves it open."""
        answer = ask(text, default)
        return "" if answer == "-" else answer

    def secret(self, name: str, text: str) -> str:
        """Return the reference to a secret that the user types now, or typed before."""
        if (kept := self._secret_file(name)).exists():
            say(f"{text}: taken from {kept}")
            return f"file:{kept.name}"
        typed = ask_secret(f"{text} (empty: later, in the variable {BMC})")
        return self._store_secret(name, typed) if typed else f"env:{BMC}"

    def given_bmc_login(self) -> dict[str, str]:
        """Return the keys ``user`` and ``password`` of a BMC, as far as the user has given them already."""
        login = {"user": self.options.bmc_user, "password": self._bmc_password()}
        return {key: value for key, value in login.items() if value}

    def ask_bmc_login(self, draft: Draft) -> None:
        """Ask for the login of the BMCs that were found, unless it is known."""
        nodes = [name for name, node in draft.get("nodes").items() if "bmc" in node]
        if not nodes or self._bmc_password() or self.options.no_questions:
            return
        user = self.options.bmc_user or self.ask("User of the nodes' BMCs, who may switch power (empty: later)")
        if user:
            login = {"user": user, "password": self.secret("bmc-password", "That user's password")}
            for name in nodes:
                draft.get("nodes", name, "bmc").update(login)
                draft.guesses.pop(("nodes", name, "bmc", "user"), None)

    def offer_signing_key(self, draft: Draft, inventory: Path) -> None:
        """Create a key that signs the evidence, unless the user declines. A key of an earlier attempt is kept."""
        from pytest_pveha.cli.describe.files import keep_out_of_git
        from pytest_pveha.logbook.evidence import sshsig

        asks = not self.options.no_questions
        if asks and not confirm("Create a key that signs the evidence of each run?", default=True):
            draft.lack("evidence", line="signing_key: FILE")  # a comment in the inventory marks the key as missing
            draft.lack("evidence", line="signer: E-MAIL")
            return
        signer = proposed = f"pveha@{draft.get('site', 'name')}"
        while asks and not sshsig.is_identity(signer := ask("Who signs, usually an e-mail address", proposed)):
            say("Use letters, digits and @ . _ + - only.")
        key = inventory.with_suffix(".signing-key")
        keep_out_of_git(key)
        with suppress(FileExistsError):
            sshsig.throwaway_key(key, signer)
        draft.put("evidence", "signing_key", value=f"file:{key.name}")
        draft.put("evidence", "signer", value=signer)
        prose(f"The key is {key}. Give {key}.pub to whoever checks a run: pveha verify RUN --allowed-signers {key}.pub")

    def _token(self) -> str:
        """Return the reference to the token's secret. Without one, explain how to get it, ask for it and store it."""
        if self.options.token_file:
            return f"file:{self._name_in_inventory(self.options.token_file)}"
        if os.environ.get(TOKEN):
            return f"env:{TOKEN}"
        if (kept := self._secret_file("api-token")).exists():
            return f"file:{kept.name}"
        from pytest_pveha.run.planning.token_roles import TOKEN as NAME
        from pytest_pveha.run.planning.token_roles import restore_commands, token_commands, under_policy

        prose("The cluster needs an API token. Type this as root on any node; the last command prints the secret:")
        for line in token_commands():
            say(f"  {line}")
        say("For test guests, canaries, backups and restores also:")
        for line in restore_commands():
            say(f"  {line}")
        instructions(under_policy(NAME, "HaTestRun HaTestRestore"))
        say("On Proxmox VE 8, write VM.Monitor instead of VM.GuestAgent.…")
        if self.options.no_questions:
            raise UsageError(f"there is no API token; name its file with --token-file, or set {TOKEN}")
        from pytest_pveha.handles.wire.pve_api import may_be_secret

        secret = ask_secret("The token's secret")
        if secret and not may_be_secret(secret):
            raise UsageError(
                "that is no token's secret, because it has a space or a special character, so it wasn't kept; "
                "repeat the command, and paste only the value, without the table's border"
            )
        reference = self._store_secret("api-token", secret)
        self._has_typed_token = True
        return reference

    def discard_token(self, reference: str) -> str:
        """Remove a refused secret that the user has just typed. Say what to do next, and where any other one is."""
        kept = self._secret_file("api-token")
        if self._has_typed_token:
            kept.unlink(missing_ok=True)
            return "The secret wasn't kept, so the next `pveha init` asks for it again."
        if reference == f"file:{kept.name}" and not self.options.token_file:
            return f"The secret comes from {kept}. Correct that file, or delete it to be asked again."
        return f"The secret comes from {self.options.token_file or f'the variable {TOKEN}'}."

    def _secret_file(self, name: str) -> Path:
        """Return the file for a typed secret. One that exists was typed before."""
        return self.base / f"{api_endpoint(self.options.site)[0]}.{name}"

    def _store_secret(self, name: str, secret: str) -> str:
        """Write a typed secret to a file that only we may read, and return its reference."""
        from pytest_pveha.cli.describe.files import keep_out_of_git, write_new

        if not secret:
            raise UsageError("the answer is empty, and the cluster can't be read without it")
        path = self._secret_file(name)
        keep_out_of_git(path)
        write_new(path, f"{secret}\n", 0o600)
        prose(f"written to {path}, for your user alone, and listed in .gitignore")
        return f"file:{path.name}"

    def _certificate(self, host: str, port: int) -> str:
        """Return the fingerprint of the certificate that the API shows, once the user has confirmed it."""
        from pytest_pveha.cli.describe.access import CONTACT
        from pytest_pveha.clock import LiveClock
        from pytest_pveha.handles.wire.first_contact import certificate

        clock = LiveClock()
        shown = certificate(host, port, clock, clock.deadline(CONTACT))
        how = "`pvenode cert info` prints it on that node"
        if self.options.no_questions:
            raise UsageError(
                f"{host}:{port} shows the certificate {shown}; if {how}, repeat with --fingerprint {shown}"
            )
        prose(f"{host}:{port} shows the certificate with the SHA-256 fingerprint")
        say(f"  {shown}")
        if not confirm(f"Is it right? ({how})"):
            raise UsageError("nothing was sent there, and nothing was written; find out who answers at that address")
        return shown

    def _bmc_password(self) -> str:
        """Return the reference to the BMCs' password; empty if the user hasn't given one."""
        if self.options.bmc_password_file:
            return f"file:{self._name_in_inventory(self.options.bmc_password_file)}"
        if (kept := self._secret_file("bmc-password")).exists():
            return f"file:{kept.name}"
        return f"env:{BMC}" if os.environ.get(BMC) else ""

    def _name_in_inventory(self, path: Path | None) -> str:
        """Return a file's name for the inventory: relative if it lies in or below its folder."""
        if path is None:
            return ""
        whole = Path(os.path.normpath(Path.cwd() / path.expanduser()))
        return str(whole.relative_to(self.base)) if whole.is_relative_to(self.base) else str(whole)


def _write(path: Path, description: Description, site: _Site, packages: MissingPackages) -> None:
    """Complete the description by the user's answers, write the inventory and its record, and print a summary."""
    from pytest_pveha.cli.describe.files import record_of
    from pytest_pveha.cli.describe.guest_blocks import as_rules
    from pytest_pveha.cli.describe.people import ask_names, fill_in
    from pytest_pveha.cli.describe.power_control import choose_power
    from pytest_pveha.cli.describe.yaml_text import YamlText
    from pytest_pveha.clock import LiveClock

    person = None if site.options.no_questions else site
    if person is not None:
        prose("The rest can't be read from the cluster. Press Enter for the value in brackets, or type - to skip.")
    site.ask_bmc_login(description.draft)  # the record has it too, or --update would take it for a change
    draft = deepcopy(description.draft)  # the record gets the original, without the answers
    now = LiveClock().utc().astimezone()
    del draft.data["site"]["version"]  # the next update would outdate it
    ha_guests = 0
    if description.propose_standby(draft, person):  # the site is a standby, and the draft is now one for it
        ask_names(draft, person, getpass.getuser())
        guests_in_words = f"the standby for {counted(len(draft.get('standby', 'guests')), 'guest')}"
    else:
        description.propose(draft)
        choose_power(draft, person, site.given_bmc_login())
        fill_in(draft, person, getpass.getuser())
        ha_guests = len(draft.get("guests") or ())
        guests_in_words = counted(ha_guests, "HA guest")
        as_rules(draft, keep_list=site.options.list_guests)
    site.offer_signing_key(draft, path)
    if ha_guests and not draft.get("guests"):
        draft.note("guests", line=f"to probe an application, list its guest; {record_of(path).name} has proposals")
    consent_command = f"pveha plan {shell_word(path)} --preset acceptance --consent"
    draft.note("consent", line=f"nothing is broken without a consent; `{consent_command}` prints it")
    for where, why in draft.unread.items():
        draft.note(*(where[:-1] or where), line=f"not read: {where[-1]}: {why}")
    text = YamlText(draft).inventory(_head(draft, now.date().isoformat()))
    record: dict[str, Any] = {"inventory": description.draft.data, "simulator": description.simulator}
    if site.options.forwards:
        record = {"forwards": str(site.options.forwards.absolute()), **record}
    _write_both(path, text, record)
    _print_summary(path, draft, text, guests_in_words)
    instructions(packages.remaining(draft))
    say(f"next:    pveha check {shell_word(path)}")


def _write_both(path: Path, text: str, record: dict[str, Any]) -> None:
    """Write the inventory and its record, or neither of them."""
    from pytest_pveha.cli.describe.files import record_of, record_text, write_new
    from pytest_pveha.inventory import load

    write_new(path, text)
    try:
        write_new(record_of(path), record_text(record))
    except UsageError:
        path.unlink()  # or the next attempt would be refused
        raise
    load(path)  # raises if we have written an invalid inventory


def _print_summary(path: Path, draft: Draft, text: str, guests_in_words: str) -> None:
    """Print what couldn't be read, the warnings, the written files, and how many marks the inventory's ``text`` has."""
    from pytest_pveha.cli.describe.files import record_of

    say()
    for where, why in draft.unread.items():
        prose(f"not read: {'.'.join(where)}: {why}")
    for warning in draft.warnings:
        prose(f"warning: {warning}")
    say(f"written: {path} ({counted(len(draft.get('nodes')), 'node')}, {guests_in_words})")
    say(f"         {record_of(path)}, for `pveha init --update` and `pveha simulate`")
    marks = re.findall(r"# (guess|confirm|missing|not read): ", text)
    say(f"marked:  {', '.join(f'{count} times `{word}:`' for word, count in Counter(marks).items())}")


def _head(draft: Draft, day: str) -> list[str]:
    return [
        f"The cluster {draft.get('site', 'name')}, as `pveha init` found it on {day}.",
        "Please check each `guess` and `confirm`. To add what is `missing`, fill it in and remove that mark.",
    ]


def api_endpoint(url: str) -> tuple[str, int]:
    """Return host and port of the API's address."""
    from pytest_pveha.inventory.values import host_port

    try:
        if "://" in url and not url.startswith("https://"):
            raise ValueError
        return host_port(url.removeprefix("https://").partition("/")[0], 8006)
    except ValueError:
        raise UsageError(f"{url} isn't an API address; expected one like https://pve1.example:8006") from None


def _default_token() -> str:
    from pytest_pveha.run.planning.token_roles import TOKEN as default

    return default


def _own_key() -> Path | None:
    """Return the user's SSH key, if there is no agent with one."""
    import paramiko

    if paramiko.Agent().get_keys():
        return None
    return next((path for name in _KEYS if (path := Path.home() / ".ssh" / name).exists()), None)
