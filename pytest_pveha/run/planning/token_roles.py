"""The roles that our API token needs, and the commands that make it."""

from pytest_pveha.faults.safety.objections.own_machine import WHAT_FOR

TOKEN = "pveha@pve!run"
"""The token that the commands make."""
_TOO_MUCH = frozenset({"Sys.Modify"})
"""Privileges that only restores of privileged containers need, and that allow changes to the nodes."""
_EXTRAS = (
    "VM.GuestAgent.Unrestricted",
    "VM.Backup",
    "Datastore.AllocateSpace",
    "VM.Allocate",
    "VM.Config.Disk",
    "VM.Config.Network",
    "VM.Config.Options",
    "SDN.Use",
    "Mapping.Use",
)
RUNS = tuple(sorted(WHAT_FOR.keys() - _TOO_MUCH - set(_EXTRAS)))
"""What every run needs."""
RESTORES = tuple(sorted(_EXTRAS))
"""What test guests, canaries, backups and restores need besides."""


def token_commands() -> tuple[str, ...]:
    """Return the commands that make the token with the rights for every run, on Proxmox VE 9."""
    user, _, name = TOKEN.partition("!")
    return (
        f"pveum user add {user}",
        f'pveum role add HaTestRun --privs "{" ".join(RUNS)}"',
        f"pveum acl modify / --users {user} --roles HaTestRun",
        f"pveum user token add {user} {name} --privsep 0",
    )


def restore_commands() -> tuple[str, ...]:
    """Return the commands that add the rights for test guests, canaries, backups and restores."""
    user = TOKEN.partition("!")[0]
    return (
        f'pveum role add HaTestRestore --privs "{" ".join(RESTORES)}"',
        f"pveum acl modify / --users {user} --roles HaTestRestore",
    )


def under_policy(token: str, roles: str) -> tuple[str, ...]:
    """Return the advice for a datacenter whose ``token-policy`` wants an expiry date or privilege separation.

    We can't read that option without a token. Source: the tests of assert_token_policy in pve-access-control of 9.3.
    """
    user, _, name = token.partition("!")
    return (
        "If the datacenter's token policy refuses the token, type this instead, with a lifetime that it allows:",
        f"  pveum user token add {user} {name} --privsep 1 --expire $(date -d '30 days' +%s)",
        *(f"  pveum acl modify / --tokens '{token}' --roles {role}" for role in roles.split()),
    )
