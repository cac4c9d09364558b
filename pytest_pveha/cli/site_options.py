"""How the user names a cluster that has no inventory yet, for ``pveha init`` and ``pveha assess``."""

import argparse

from pytest_pveha.errors import UsageError

TOKEN = "PVEHA_TOKEN_SECRET"
BMC = "PVEHA_BMC_PASSWORD"
"""Environment variables with secrets."""


def ssh_jump(text: str) -> str:
    """Parse the value of ``--ssh-jump``."""
    from pytest_pveha.inventory.values import jump_host

    try:
        return jump_host(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def api_endpoint(url: str) -> tuple[str, int]:
    """Return host and port of the API's address."""
    from pytest_pveha.inventory.values import host_port

    try:
        if "://" in url and not url.startswith("https://"):
            raise ValueError
        return host_port(url.removeprefix("https://").partition("/")[0], 8006)
    except ValueError:
        raise UsageError(f"{url} isn't an API address; expected one like https://pve1.example:8006") from None
