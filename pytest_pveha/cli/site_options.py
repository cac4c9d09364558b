"""How the user names a cluster that has no inventory yet, for ``pveha init`` and ``pveha assess``."""

import argparse

from pytest_pveha.base.errors import UsageError
lazy from pytest_pveha.inventory.values import host_port, jump_host

TOKEN = "PVEHA_TOKEN_SECRET"
BMC = "PVEHA_BMC_PASSWORD"
"""Environment variables with secrets."""


def ssh_jump(text: str) -> str:
    """Parse the value of ``--ssh-jump``."""
    try:
        return jump_host(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def api_endpoint(url: str) -> tuple[str, int]:
    """Return host and port of the API's address."""
    try:
        if "://" in url and not url.startswith("https://"):
            raise ValueError
        return host_port(url.removeprefix("https://").partition("/")[0], 8006)
    except ValueError:
        raise UsageError(f"{url} isn't an API address; expected one like https://pve1.example:8006") from None
