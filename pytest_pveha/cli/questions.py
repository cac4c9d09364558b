"""Ask the user on the terminal, or whoever writes to our standard input."""

import getpass
import shutil
import sys

from pytest_pveha.base.errors import UsageError
from pytest_pveha.results.report.wrapping import wrapped
from pytest_pveha.terms.words import clean


def ask(text: str, default: str = "") -> str:
    """Return the answer, or the default for an empty one."""
    return _answer(f"{text}{f' [{default}]' if default else ''}: ") or default


def ask_secret(text: str) -> str:
    """Return the answer, which the terminal doesn't show."""
    if not sys.stdin.isatty():
        return _answer(f"{text}: ")
    try:
        return getpass.getpass(f"{clean(text)}: ").strip()
    except EOFError:
        raise _silence(text) from None


def confirm(text: str, *, default: bool = False) -> bool:
    """Return whether the answer is yes. After a slip of the hand, a terminal is asked again."""
    meanings = {"y": True, "yes": True, "n": False, "no": False, "": default}
    choices = "[Y/n]" if default else "[y/N]"
    answer = _answer(f"{text} {choices}: ").lower()
    while answer not in meanings and sys.stdin.isatty():
        answer = _answer(f"Please answer y or n {choices}: ").lower()
    return meanings.get(answer, False)


def _answer(prompt: str) -> str:
    """Show the prompt, wrapped on a terminal, and return the typed line. UsageError if the input has ended."""
    shown = clean(prompt)
    if sys.stdout.isatty():
        shown = "\n".join(wrapped(shown, shutil.get_terminal_size().columns - 1, indent=2)) + " "
    try:
        return input(shown).strip()
    except EOFError:
        raise _silence(prompt) from None


def _silence(prompt: str) -> UsageError:
    return UsageError(f"nobody answers the question {prompt.strip()!r}; use --no-questions to ask none")
