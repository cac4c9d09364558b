"""Tell the site's own command how a run has ended."""

from collections.abc import Iterable
from pathlib import Path

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.rack_operator import call
from pytest_pveha.inventory import InventoryFile


def notify_verdict(
    inventory: InventoryFile, verdict: str, exit_code: int, summary: Iterable[str], folder: Path | None = None
) -> str:
    """Call ``site.notify`` if the inventory of a real site asks for it. Return why that failed; empty if it didn't.

    Args:
        summary: the lines for its standard input.
        folder: the run's; None if the run wasn't opened.
    """
    site = inventory.model.site
    if inventory.simulated or not site.notify or not site.notify_verdict:
        return ""
    about = {
        "PVEHA_SITE": site.name,
        "PVEHA_VERDICT": verdict,
        "PVEHA_EXIT_CODE": str(int(exit_code)),
        "PVEHA_RUN_FOLDER": "" if folder is None else str(folder.absolute()),
    }
    text = "".join(f"{line}\n" for line in summary)
    try:
        call(site.notify, "the command site.notify", LiveClock(), key="site.notify", text=text, environment=about)
    except SiteError as error:
        return str(error)
    return ""
