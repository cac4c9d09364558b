"""The file with the full transcript. The environment names it, so pytest and the supervisor write to it too."""

import errno
import os
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from pytest_pveha.base.errors import PvehaError, UsageError
from pytest_pveha.base.sealed_folders import sealed_around
from pytest_pveha.handles.wire.transcript_secrets import safe_line

_VARIABLE = "PVEHA_TRANSCRIPT"
_TITLE = "# Transcript of pytest-pveha"
_REVEALS = "It reveals names, addresses, configuration and log lines of your cluster, so read it before you share it."

_last_replies: dict[tuple[str, str], int] = {}
"""The hash of the last reply, by target and request."""


def path() -> str:
    """Return the transcript's path; empty if nobody asked for one."""
    return os.environ.get(_VARIABLE, "")


@contextmanager
def writing(file: Path, command: str) -> Iterator[None]:
    """Append every call to that file while the block runs, and then the error that ends it.

    Raises:
        UsageError: the file can't be opened, is in a sealed folder, or has other content. A full disk is no error.
    """
    file = file.expanduser().absolute()
    _check(file)
    outer_path = path()
    os.environ[_VARIABLE] = str(file)
    _last_replies.clear()
    append(
        f"{_TITLE} {command}\n# {_REVEALS}\n"
        "# Secrets are shown as ***. Some reads fail on a healthy cluster too, such as a look for an optional file.\n"
    )
    try:
        yield
    except Exception as error:
        note_error(error)
        raise
    finally:
        del os.environ[_VARIABLE]
        if outer_path:
            os.environ[_VARIABLE] = outer_path


def _check(file: Path) -> None:
    """Create the file if it is missing. UsageError if it is sealed, has other content, or can't be opened."""
    if (sealed := sealed_around(file)) is not None:
        raise UsageError(f"{file} is in the sealed folder {sealed}; name another file for the transcript")
    try:
        if file.is_file():
            with file.open("rb") as stream:
                if not _TITLE.encode().startswith(stream.read(len(_TITLE))):
                    raise UsageError(f"{file} exists and isn't a transcript; name another file")
        os.close(_open(file))
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT):
            raise UsageError(f"{file}: the transcript can't be written: {error.strerror}") from None


def _open(file: Path | str) -> int:
    return os.open(file, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NONBLOCK, 0o600)


def append_to(file: Path | str, text: str) -> None:
    """Append the text by one write, so that processes don't mix their lines. No error may stop a heal."""
    with suppress(OSError), open(_open(file), "wb", buffering=0) as stream:
        stream.write(text.encode(errors="backslashreplace"))


def append(text: str) -> None:
    """Append the text to the transcript, if there is one."""
    if file := path():
        append_to(file, text)


def append_call(question: tuple[str, str], summary: str, reply: str) -> None:
    """Append a call. A long reply is left out if the same question got it last time."""
    is_repeated = _last_replies.get(question) == hash(reply)
    _last_replies[question] = hash(reply)
    if is_repeated and len(reply) > 200:
        reply = "    (the same reply as last time)\n"
    append(f"{summary}\n{reply}")


def note(text: str) -> None:
    """Append a comment."""
    append(f"# {safe_line(text)}\n")


def note_error(error: BaseException) -> None:
    """Append our message, or the place of an unexpected error. The text of that one could quote any reply."""
    if isinstance(error, PvehaError):
        note(f"Error: {error}")
    else:
        append(f"# Unexpected {type(error).__name__}:\n{''.join(traceback.format_tb(error.__traceback__))}")


def advice(option: str) -> str:
    """Return what to tell a user after an unexpected error."""
    if path():
        return f"An unexpected error occurred. If you report it, add the transcript {path()}. {_REVEALS}"
    return f"An unexpected error occurred. For a transcript of all requests, repeat with {option}FILE. {_REVEALS}"
