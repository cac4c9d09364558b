"""On a full disk, a user's file keeps its old content, and a new one doesn't appear."""

import errno
import os
import resource
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.base.whole_files import rewrite, write_whole
from pytest_pveha.cli.describe.files import write_new
from pytest_pveha.cli.output import write_file
from pytest_pveha.logbook.evidence.manifest import write_durably
from pytest_pveha.results.comparison.baseline import pin

TEXT = "site: {name: berlin}\n"


@contextmanager
def full_disk() -> Iterator[None]:
    """No file of this process can grow beyond four bytes."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (4, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


def test_init_leaves_no_half_inventory(tmp_path: Path) -> None:
    """So the next attempt isn't refused."""
    with pytest.raises(UsageError), full_disk():
        write_new(tmp_path / "site.yml", TEXT)
    assert list(tmp_path.iterdir()) == []
    write_new(tmp_path / "site.yml", TEXT)
    assert [path.read_text() for path in tmp_path.iterdir()] == [TEXT]


@pytest.mark.parametrize(
    "write",
    [
        pytest.param(lambda path: write_file(path, TEXT.encode()), id="update"),
        pytest.param(lambda path: write_durably(path, TEXT), id="signature"),
        pytest.param(lambda path: pin(path.with_name("20260102T080000Z-0a1b2c3d")), id="pin"),
    ],
)
def test_a_file_that_cant_be_replaced_stays(tmp_path: Path, write: Callable[[Path], None]) -> None:
    (tmp_path / "baseline").write_text("old")
    with pytest.raises((UsageError, OSError)), full_disk():
        write(tmp_path / "baseline")
    assert [path.read_text() for path in tmp_path.iterdir()] == ["old"]


def test_a_named_file_keeps_its_link_and_its_mode(tmp_path: Path) -> None:
    target = tmp_path / "target"
    link = tmp_path / "link"
    target.touch(0o600)
    link.symlink_to(target)
    rewrite(link, b"new")
    assert (link.is_symlink(), target.read_bytes(), target.stat().st_mode & 0o777) == (True, b"new", 0o600)


def test_a_named_file_keeps_who_may_read_and_write_it(tmp_path: Path) -> None:
    path = tmp_path / "site.yml"
    path.touch()
    owner = (1234, 4321) if os.geteuid() == 0 else (os.geteuid(), os.getegid())
    os.chown(path, *owner)
    path.chmod(0o666)  # more than any usual umask allows
    rewrite(path, b"new")
    status = path.stat()
    assert (status.st_uid, status.st_gid, status.st_mode & 0o777, path.read_bytes()) == (*owner, 0o666, b"new")


@pytest.mark.parametrize(("before", "after"), [(None, 0o600), (0o644, 0o600), (0o664, 0o600), (0o660, 0o660)])
def test_a_private_file_is_not_left_open_to_everybody(tmp_path: Path, before: int | None, after: int) -> None:
    path = tmp_path / "site.yml"
    if before is not None:
        path.touch()
        path.chmod(before)
    rewrite(path, b"new", private=True)
    assert (path.stat().st_mode & 0o777, path.read_bytes()) == (after, b"new")


def test_a_read_only_file_stays(tmp_path: Path) -> None:
    path = tmp_path / "site.yml"
    path.write_text("old")
    path.chmod(0o444)
    with pytest.raises(PermissionError):
        rewrite(path, b"new")
    assert path.read_text() == "old"


def test_a_pipe_is_written_in_place(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with os.fdopen(os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        rewrite(tmp_path / "pipe", b"new")
        assert reader.read() == b"new"


def test_a_new_file_needs_no_hard_links(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It still overwrites nothing."""

    def refuse(path: Path, target: Path) -> None:
        raise OSError(errno.EPERM, os.strerror(errno.EPERM))

    monkeypatch.setattr(Path, "hardlink_to", refuse)
    write_whole(tmp_path / "file", b"first", new=True)
    with pytest.raises(OSError):
        write_whole(tmp_path / "file", b"second", new=True)
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b"first"]
