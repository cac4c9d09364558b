"""``pveha init`` for a new inventory: ask the user how to reach the site, read it, and write its files."""

import argparse
import getpass
import os
import re
from collections import Counter
from contextlib import suppress
from copy import deepcopy
from pathlib import Path
from typing import Any

import paramiko

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import TokenRefused, UsageError
from pytest_pveha.cli.confirm_host_keys import confirm_host_keys
from pytest_pveha.cli.describe.access import KNOWN_HOSTS, SSH_PORT, Access
from pytest_pveha.cli.describe.describe import Description, describe
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.files import keep_out_of_git, record_of, record_text, write_new
from pytest_pveha.cli.describe.forwards import Forwards
from pytest_pveha.cli.describe.guest_blocks import as_rules
from pytest_pveha.cli.describe.interview import ask_names, fill_in
from pytest_pveha.cli.describe.node_addresses import CONTACT
from pytest_pveha.cli.describe.power_control import choose_power
from pytest_pveha.cli.describe.yaml_text import YamlText
from pytest_pveha.cli.init_packages import MissingPackages
from pytest_pveha.cli.output import instructions, prose, say
from pytest_pveha.cli.questions import ask, ask_secret, confirm
from pytest_pveha.cli.site_options import BMC, TOKEN, api_endpoint
from pytest_pveha.handles.wire.first_contact import certificate
from pytest_pveha.handles.wire.pve_api import may_be_secret
from pytest_pveha.inventory import load
from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.run.planning import token_roles
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.pasteable_paths import shell_word

_KEYS = ("id_ed25519", "id_ecdsa", "id_rsa")


def write_inventory(options: argparse.Namespace) -> None:
    """Read the cluster. Write its inventory, and beside that a file with what we found."""
    site = _Site(options)
    packages = MissingPackages(asks=not options.no_questions)
    access = site.access()
    try:
        description = describe(
            access, site.trusted, lambda what: say(f"reading: {what}"), about_trust=prose, logged_in=packages.announce
        )
    except TokenRefused as error:
        raise TokenRefused(f"{error} {site.discard_token(access.token_secret)}") from None
    _write(site.path(description.draft), description, site, packages)


class _Site:
    """Collects the user's input: options, secrets, and answers."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.base = options.output.absolute().parent if options.output else Path.cwd()
        self._has_typed_token = False

    def access(self) -> Access:
        """Return how to reach the site. This may ask the user for the token, and to confirm the certificate."""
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
            options.token_id or token_roles.TOKEN,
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
            known_hosts=self._name_in_inventory(options.known_hosts) or KNOWN_HOSTS,
        )

    def trusted(self, draft: Draft) -> None:
        """Ask the user to confirm the nodes' host keys before the first SSH login."""
        self.path(draft)  # raises now, before any login, if the inventory can't be written
        confirm_host_keys(draft, asks=not self.options.no_questions)

    def path(self, draft: Draft) -> Path:
        """Return where the inventory goes. UsageError if something is there already."""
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
        prose("The cluster needs an API token. Type this as root on any node; the last command prints the secret:")
        instructions(f"  {line}" for line in token_roles.token_commands())
        say("For test guests, canaries, backups and restores also:")
        instructions(f"  {line}" for line in token_roles.restore_commands())
        instructions(token_roles.under_policy(token_roles.TOKEN, "HaTestRun HaTestRestore"))
        say("On Proxmox VE 8, write VM.Monitor instead of VM.GuestAgent.…")
        if self.options.no_questions:
            raise UsageError(f"there is no API token; name its file with --token-file, or set {TOKEN}")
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
        if not secret:
            raise UsageError("the answer is empty, and the cluster can't be read without it")
        path = self._secret_file(name)
        keep_out_of_git(path)
        write_new(path, f"{secret}\n")
        prose(f"written to {path}, for your user alone, and listed in .gitignore")
        return f"file:{path.name}"

    def _certificate(self, host: str, port: int) -> str:
        """Return the fingerprint of the certificate that the API shows, once the user has confirmed it."""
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
    write_new(path, text)
    try:
        write_new(record_of(path), record_text(record))
    except UsageError:
        path.unlink()  # or the next attempt would be refused
        raise
    load(path)  # raises if we have written an invalid inventory


def _print_summary(path: Path, draft: Draft, text: str, guests_in_words: str) -> None:
    """Print what couldn't be read, the warnings, the written files, and how many marks the inventory's ``text`` has."""
    say()
    for where, why in draft.unread.items():
        prose(f"not read: {'.'.join(where)}: {why}")
    for warning in draft.warnings:
        prose(f"warning: {warning}")
    say(f"written: {path} ({counted(len(draft.get('nodes')), 'node')}, {guests_in_words})")
    say(f"         {record_of(path)}, for `pveha init --update` and `pveha simulate`")
    marks = re.findall(r"# (guess|missing|not read): ", text)
    say(f"marked:  {', '.join(f'{count} times `{word}:`' for word, count in Counter(marks).items())}")


def _head(draft: Draft, day: str) -> list[str]:
    return [
        f"The cluster {draft.get('site', 'name')}, as `pveha init` found it on {day}.",
        "Please check each `guess`. To add what is `missing`, fill it in and remove that mark.",
    ]


def _own_key() -> Path | None:
    """Return the user's SSH key, if there is no agent with one."""
    if paramiko.Agent().get_keys():
        return None
    return next((path for name in _KEYS if (path := Path.home() / ".ssh" / name).exists()), None)
