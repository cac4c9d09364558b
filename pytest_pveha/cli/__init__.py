"""The command ``pveha``, for sites, runs and evidence. A run itself is ``pytest --inventory FILE``.

Each command has a module in ``commands``, and the larger ones do their work in a subpackage. This package may import
all others. The commands import heavy modules with ``lazy``, so that ``pveha --help`` is fast.
"""

import argparse
import atexit
import errno
import gc
import os
import signal
import sys
from collections.abc import Sequence
from contextlib import nullcontext, suppress
from importlib import import_module
from itertools import chain
from pathlib import Path
from types import FrameType

from pytest_pveha import __version__
from pytest_pveha.base import garbage
from pytest_pveha.base.errors import HealFailed, InventoryError, PvehaError, SiteBusy, SiteDirty, UsageError
from pytest_pveha.cli.output import complain
from pytest_pveha.cli.sites import inventories_of
lazy from pytest_pveha.handles import transcript
lazy from pytest_pveha.inventory import load
lazy from pytest_pveha.logbook.unsealed import has_any_entry
lazy from pytest_pveha.run.crash_notice import crash_notice

USAGE = 4
CANT_TELL = 6
DIRTY = 7
INTERRUPTED = 130
NOBODY_READS = 141
"""The shell's status for a process that SIGPIPE ended."""

_GROUPS = {
    "every day": ("assess", "init", "check", "plan", "run", "update", "watch", "incident", "runbook"),
    "learn": ("demo", "list", "explain"),
    "around a run": ("approve", "stop", "answer", "heal", "lease"),
    "evidence": ("acceptance", "verify", "report", "compare", "judge", "timestamp"),
    "many clusters": ("status", "due", "readiness", "metrics"),
    "rehearse and extend": ("simulate", "sim", "soak", "schema"),
}
"""The commands by task, in the order of ``pveha --help-all``."""
_COMMANDS = tuple(chain.from_iterable(_GROUPS.values()))
_FILES = {"list": "list_all"}
"""The modules in ``commands`` that don't have their command's name."""
_FIRST = ("demo", "assess", "init", "check", "plan", "run", "acceptance", "verify", "update", "explain", "heal")
"""The commands of ``pveha --help``, in the order in which a newcomer needs them."""
_TELL_CRASHES_THEMSELVES = ("heal", "run", "plan")
"""The last two become pytest, whose plugin says it."""
_HELP_ALL = "--help-all"
_TRANSCRIPT = "--transcript"
_TRANSCRIPT_HELP = "append every request and reply to that file; it reveals names, addresses, configuration and logs"

EXITS = """\
exit codes:
  0    yes: ready, same, intact, healed
  1    no: not ready, different, worse, not intact
  2    the command line is wrong
  4    the inventory or a file named on the command line cannot be used
  6    can't tell: the cluster is unreachable or busy, or a record is unreadable
  7    a fault is left unhealed
  130  interrupted (143: by SIGTERM, 129: by SIGHUP)
"""


def parser(*, lists_all: bool = False) -> argparse.ArgumentParser:
    """Build the parser of all commands. Its help lists only the main ones, unless ``lists_all`` is set."""
    root, rows = _parser_of(_COMMANDS)
    lines = ["Proves that a Proxmox VE cluster's high availability works."]
    if lists_all:
        for task, names in _GROUPS.items():
            lines += ["", f"{task}:", *(rows[name] for name in names)]
    else:
        lines += ["", "main commands (`pveha COMMAND --help` says more):", *(rows[name] for name in _FIRST)]
    root.description = "\n".join(lines)
    return root


def _parser_of(names: Sequence[str]) -> tuple[argparse.ArgumentParser, dict[str, str]]:
    """Import only these commands. Return their parser, and each one's row for the help."""
    root = argparse.ArgumentParser(
        prog="pveha",
        usage="pveha [-h] [--version] COMMAND ...",
        epilog=EXITS,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    root.add_argument(_HELP_ALL, action="help", help="show all commands")
    root.add_argument("--version", action="version", version=f"pveha {__version__}", help="print the version and end")
    commands = root.add_subparsers(prog="pveha", metavar="COMMAND", required=True, help=argparse.SUPPRESS)
    for name in names:
        import_module(f"{__name__}.commands.{_FILES.get(name, name)}").add(commands)
        commands.choices[name].add_argument(_TRANSCRIPT, metavar="FILE", type=Path, help=_TRANSCRIPT_HELP)
        commands.choices[name].set_defaults(command_name=name)
    return root, {command.dest: f"  {command.dest:<12}{command.help}" for command in commands._choices_actions}


def parsed(argv: Sequence[str] | None) -> argparse.Namespace:
    """Parse the command line. Leftover words are further tests, or after ``--`` the command of watch and update."""
    words = _transcript_first(list(sys.argv[1:] if argv is None else argv))
    if words and words[0] in _COMMANDS:
        root, _ = _parser_of(words[:1])
    else:
        root = parser(lists_all=_HELP_ALL in words)
    if not words:
        root.print_help(sys.stderr)
        root.exit(2)
    takes_command = words[:1] in (["watch"], ["update"])
    if takes_command and "--" in words:  # argparse would take a later `--` out of the user's command
        options = root.parse_args(words[: words.index("--")])
        options.command = words[words.index("--") + 1 :]
        if not options.command:
            root.error("no command follows --")
        return options
    options, unparsed = root.parse_known_args(words)
    separator_at = unparsed.index("--") if "--" in unparsed else len(unparsed)
    if unparsed and (not hasattr(options, "tests") or any(word.startswith("-") for word in unparsed[:separator_at])):
        hint = "; type -- before the command" if takes_command else ""
        root.error(f"unrecognized arguments: {' '.join(unparsed)}{hint}")
    if unparsed:
        options.tests = [*options.tests, *unparsed[:separator_at], *unparsed[separator_at + 1 :]]
    return options


def _transcript_first(words: list[str]) -> list[str]:
    """Move ``--transcript FILE`` right behind the command's name, because some commands pass the rest on to pytest."""
    for start, word in enumerate(words):
        if word == "--":
            break
        end = start + (1 if "=" in word else 2)
        if word.partition("=")[0] == _TRANSCRIPT and end <= len(words):
            others = words[:start] + words[end:]
            return others[:1] + words[start:end] + others[1:]
    return words


def _warn_of_crashes(options: argparse.Namespace) -> None:
    """Print a warning if a crashed run has left a site of this command unhealed. That changes no exit code."""
    paths = inventories_of(options)
    if not paths or options.command_name in _TELL_CRASHES_THEMSELVES:
        return
    if not has_any_entry(os.environ):  # the usual case needs no inventory
        return
    for path in paths:
        with suppress(PvehaError):  # the command reports what is wrong with its inventory
            if notice := crash_notice(load(path)):
                complain(notice)


def _run(options: argparse.Namespace) -> int:
    """Warn of crashed runs, then run the command, with a transcript if asked for. Return its exit code."""
    _warn_of_crashes(options)
    title = f"{__version__}: pveha {options.command_name}"
    with transcript.writing(options.transcript, title) if options.transcript else nullcontext():
        try:
            code: int = options.run(options)
        except Exception as error:
            if not isinstance(error, PvehaError):
                error.add_note(transcript.advice(f"{_TRANSCRIPT} "))
            raise
        transcript.note(f"pveha {options.command_name} ended with exit code {code}")
    return code


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command; return its exit code."""
    if argv is None:  # the process is ours
        garbage.collect_rarely()
        atexit.register(gc.freeze)  # Python would search all modules for garbage before it ends
    options = parsed(argv)
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:  # ignored under nohup
            signal.signal(number, _terminated)
    try:
        code = _run(options)
        sys.stdout.flush()
    except OSError as error:
        if error.errno not in (errno.EPIPE, errno.EIO):
            raise
        # the reader of our output is gone; Python mustn't write at exit either
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return NOBODY_READS
    except KeyboardInterrupt as end:
        complain("interrupted")
        return 128 + end.number if isinstance(end, _Terminated) else INTERRUPTED
    except InventoryError as error:
        complain(str(error), prefix="")  # editors expect FILE:LINE: first
        return USAGE
    except PvehaError as error:
        complain(str(error))
        return exit_code(error)
    return code


def exit_code(error: PvehaError) -> int:
    """Return the exit code for this error."""
    if isinstance(error, (SiteDirty, HealFailed)):
        return DIRTY
    return USAGE if isinstance(error, UsageError) and not isinstance(error, SiteBusy) else CANT_TELL


class _Terminated(KeyboardInterrupt):
    """SIGTERM or SIGHUP. It unwinds and closes everything, as Ctrl-C does."""

    def __init__(self, number: int) -> None:
        super().__init__()
        self.number = number


def _terminated(number: int, frame: FrameType | None) -> None:
    raise _Terminated(number)
