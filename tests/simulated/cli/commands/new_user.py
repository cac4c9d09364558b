"""What a new user does with an inventory that ``pveha init`` wrote: add the consent that the plan asks for."""

import re
from pathlib import Path

from tests.simulated.cli.commands.cli_kit import Shell


def add_consent(shell: Shell, path: Path, *words: str) -> None:
    """Append the block that ``pveha plan --consent`` prints, filled in and valid now."""
    asked = shell.pveha("plan", path, "--consent", *words).out
    consent = asked[asked.index("consent:\n") :].partition("\n\n")[0]
    consent = consent.replace("  # who allows it", "Head of Operations").replace("  # the change ticket", "CHG-1")
    consent = re.sub(r"not_before: \S+", "not_before: 2026-01-01T00:00:00Z", consent)
    path.write_text(f"{path.read_text()}\n{consent}\n")
