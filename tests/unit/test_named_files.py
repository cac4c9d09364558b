"""A file that a user names is read however it was saved. A wrong one is refused with its cause, and quickly."""

import base64
import os
from pathlib import Path

import pytest
from pydantic import TypeAdapter, ValidationError
from ruamel.yaml import YAML

from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.inventory.values import Label
from pytest_pveha.logbook import journal
from pytest_pveha.logbook.evidence.sshsig import read_allowed
from pytest_pveha.run.approval import approve

KEY = base64.b64encode(b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + bytes(range(32))).decode()
SIGNERS = f"# Jürgen\nops@example.org ssh-ed25519 {KEY}\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_signers_are_read_in_each_encoding(tmp_path: Path, encoding: str, line_end: str) -> None:
    (tmp_path / "signers").write_bytes(SIGNERS.replace("\n", line_end).encode(encoding))
    assert read_allowed(tmp_path / "signers", "signers") == SIGNERS


@pytest.mark.parametrize(
    "content",
    [b"", b"PK\x03\x04\xff", SIGNERS.encode("utf-32"), SIGNERS.replace(KEY, f"{KEY[:40]}\n{KEY[40:]}").encode()],
)
def test_signers_without_a_whole_key_are_refused(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "signers").write_bytes(content)
    with pytest.raises(EvidenceError, match="no whole public key"):
        read_allowed(tmp_path / "signers", "signers")


def test_a_huge_file_is_refused_unread(tmp_path: Path) -> None:
    huge = tmp_path / "disk.img"
    huge.touch()
    os.truncate(huge, 1 << 40)
    with pytest.raises(EvidenceError, match="32 MiB"):
        read_allowed(huge, "signers")
    with pytest.raises(UsageError, match="32 MiB"):
        approve(huge, huge, "ops@example.org")
    with pytest.raises(EvidenceError, match=r"disk\.img:1"):
        journal.read(huge)


@pytest.mark.parametrize("style", [">", "|", ">-", "|+"])
def test_a_short_text_may_be_a_yaml_block(style: str) -> None:
    reason = YAML(typ="safe").load(f"reason: {style}\n  The switch is\n  replaced in May.\n\n")["reason"]
    assert TypeAdapter(Label).validate_python(reason) == "The switch is replaced in May."


def test_a_text_that_is_too_long_is_told_the_limit() -> None:
    assert TypeAdapter(Label).validate_python("a" * 128 + "\n") == "a" * 128
    with pytest.raises(ValidationError, match="128"):
        TypeAdapter(Label).validate_python("a" * 129)
