"""Read the files that users name, and write files atomically.

After a full disk or a crash, a file has its old content or all of the new one.
"""

import errno
import os
import stat
from contextlib import suppress
from pathlib import Path

from pytest_pveha.base.sealed_folders import sealed_around

_WRITABLE = stat.S_IWUSR | stat.S_IWGRP | stat.S_IWOTH

LARGEST = 32 * 1024 * 1024
"""Bytes. No key, list of keys, certificate or plan is larger."""


def read_whole(path: Path) -> bytes:
    """Return a small file's content. Raises OSError, also at once for a huge file that was named by mistake."""
    with path.open("rb") as file:
        content = file.read(LARGEST + 1)
    if len(content) > LARGEST:
        raise OSError(errno.EFBIG, f"it is larger than {LARGEST >> 20} MiB, so it is the wrong file", str(path))
    return content


def encoding_of(raw: bytes) -> str:
    """Return the file's codec, which keeps a byte order mark. Editors on Windows may save in UTF-16."""
    if raw.startswith((b"\xfe\xff", b"\0")):
        return "utf-16-be"
    if raw.startswith(b"\xff\xfe") or raw[1:2] == b"\0":
        return "utf-16-le"
    return "utf-8"


def text_of(raw: bytes) -> str:
    """Decode UTF-8 or UTF-16 without byte order marks, and with Unix line ends. A wrong byte becomes ``\\xf6``."""
    text = raw.decode(encoding_of(raw), errors="backslashreplace")
    return text.replace("\ufeff", "").replace("\r\n", "\n").replace("\r", "\n")


def write_whole(path: Path, content: bytes, mode: int = 0o666, *, new: bool = False, of_seal: bool = False) -> None:
    """Write the file and sync it to the disk. An existing file or link is replaced, unless ``new``.

    Args:
        of_seal: the file is a signature or a timestamp, and so it may be written into a sealed folder.

    Raises:
        FileExistsError: ``new``, and the path is taken.
        OSError: it can't be written. Nothing has changed then.
    """
    if not of_seal:
        _refuse_sealed(path)
    _write_by_draft(path, content, mode, new=new)


def _write_by_draft(path: Path, content: bytes, mode: int, *, new: bool = False, keep_access: bool = False) -> None:
    """Write a temporary file beside ``path``, sync it, and give it that name.

    Args:
        new: fail if the path exists.
        keep_access: copy the owner and the permissions of the existing file.
    """
    draft = path.with_name(f".{path.name[:100]}-{os.getpid()}.new")
    try:
        draft.unlink(missing_ok=True)
        with os.fdopen(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode), "wb") as file:
            if keep_access:
                _copy_access(path, file.fileno())
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        if new:
            _link(draft, path)
        else:
            draft.replace(path)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from None  # the draft's name would only confuse
    finally:
        if os.path.lexists(draft):
            draft.unlink()


def rewrite(path: Path, content: bytes, *, private: bool = False) -> None:
    """Write a file that the user named: follow links, and keep owner, group and permissions of an existing file.

    What can't be replaced like that is written in place: a device, a pipe, a mounted file, a file in a read-only
    folder, or another user's file.

    Args:
        private: give a new file, or one that everybody may read, the mode 0600. A file that its owner shares only with
            a group stays so, because a job may read it that way.

    Raises:
        PermissionError: the file is read-only. That also holds for root.
    """
    if path.absolute().is_relative_to("/dev") or (path.exists() and not path.is_file()):
        path.write_bytes(content)
        return
    target = Path(os.path.realpath(path))
    _refuse_sealed(target)
    exists = target.exists()
    if exists and not (target.stat().st_mode & _WRITABLE and os.access(target, os.W_OK)):
        raise PermissionError(errno.EACCES, "the file is read-only", str(path))
    if private and exists and target.stat().st_mode & stat.S_IROTH:
        with suppress(PermissionError):  # it is another user's, or the file system has no modes
            target.chmod(0o600)
    try:
        _write_by_draft(target, content, 0o600 if exists or private else 0o666, keep_access=exists)
    except OSError as error:
        if error.errno not in (errno.EACCES, errno.EPERM, errno.EROFS, errno.EBUSY):
            raise
        path.write_bytes(content)


def _copy_access(original: Path, draft: int) -> None:
    """Give the open draft the original's owner, group, mode, access control list and other extended attributes."""
    status = original.stat()
    os.fchown(draft, status.st_uid, status.st_gid)
    os.fchmod(draft, stat.S_IMODE(status.st_mode))
    try:
        for name in os.listxattr(original):
            os.setxattr(draft, name, os.getxattr(original, name))
    except OSError as error:
        if error.errno != errno.EOPNOTSUPP:
            raise


def _refuse_sealed(path: Path) -> None:
    if (folder := sealed_around(path.parent)) is not None:
        raise OSError(errno.EROFS, f"the folder {folder} is sealed, and must not change", str(path))


def _link(draft: Path, path: Path) -> None:
    """Give the draft that name. Raises an OSError, usually FileExistsError, if the name is taken."""
    try:
        path.hardlink_to(draft)
    except OSError as error:
        if error.errno not in (errno.EPERM, errno.EOPNOTSUPP, errno.ENOSYS) or os.path.lexists(path):
            raise
        draft.rename(path)  # the file system has no hard links


def sync_folder(folder: Path) -> None:
    """Sync the folder, so that the names of its files survive a crash."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
