"""Write docs/reference/cli.md from the commands' own help: ``make pages``."""

from __future__ import annotations

import argparse
import re
from pathlib import Path

from pytest_pveha import cli

PAGE = Path(__file__).parent / "reference" / "cli.md"


def _row(action: argparse.Action) -> str:
    choices = [str(choice) for choice in action.choices or ()]
    meaning = str(action.help)
    if action.option_strings:
        name = f"{action.option_strings[0]} {action.metavar or ''}".strip()
        if not all(choice in meaning for choice in choices):
            meaning += f" ({', '.join(choices)})"
    else:
        name = r"\|".join(choices) or str(action.metavar)
    return f"| `{name}` | {meaning} |"


def page() -> str:
    """Return the page's text."""
    (commands,) = (action.choices for action in cli.parser()._actions if isinstance(action, argparse._SubParsersAction))
    lines = [
        "# The command `pveha`",
        "",
        "`make pages` writes this page from `pveha COMMAND --help`. `python -m pytest_pveha` is the same command.",
        "`pveha --help` lists the main commands, and `pveha --help-all` lists all.",
        "Every command takes `--transcript FILE`, which [records its requests and their replies](transcript.md).",
        "",
        ", ".join(f"[{name}](#pveha-{name})" for name in commands),
        "",
        "## Exit codes",
        "",
        "| code | meaning |",
        "| --- | --- |",
    ]
    for code, meaning in re.findall(r"^ +(\d+) +(.+)$", cli.EXITS, re.M):
        codes = ", ".join([code, *re.findall(r"\d+", meaning)])
        lines.append(f"| {codes} | {meaning} |")
    lines += ["", "`run`, `demo`, `readiness` and `soak` return [pytest's](verdicts.md#exit-codes-of-pytest)."]
    for name, command in commands.items():
        lines += ["", f"## pveha {name}", "", command.description, "", "| argument | meaning |", "| --- | --- |"]
        lines += [_row(action) for action in command._actions if action.dest not in ("help", "transcript")]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
