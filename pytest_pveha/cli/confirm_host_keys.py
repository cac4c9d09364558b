"""``pveha init`` logs in to no node before the user has confirmed its SSH host key."""

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.output import prose, say
from pytest_pveha.cli.questions import confirm
from pytest_pveha.handles.wire.first_contact import fingerprint_of


def confirm_host_keys(draft: Draft, *, asks: bool) -> None:
    """Show the host keys that nobody has confirmed yet. Raise UsageError unless the user confirms them now."""
    if not draft.unconfirmed:
        return
    prose("The nodes show these SSH host keys; `ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub` prints them there:")
    for name in draft.unconfirmed:
        node = draft.get("nodes", name)
        say(f"  {name:<16}{fingerprint_of(node['ssh']['host_key'])}  {node['address']}")
    if not asks:
        raise UsageError(
            "nobody has confirmed these host keys, so we didn't log in, and wrote nothing. If they are right, add them "
            "to ~/.ssh/known_hosts under these addresses, or name a file that has them with --known-hosts"
        )
    if not confirm("Are they right?"):
        raise UsageError("we didn't log in with these keys, and nothing was written; find out why the host keys differ")
