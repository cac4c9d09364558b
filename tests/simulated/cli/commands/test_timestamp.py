"""``pveha timestamp`` and what ``pveha verify`` says of it, with an authority on this machine."""

import subprocess
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from pytest_pveha.judge.verdict import dump, judge
from pytest_pveha.logbook.evidence.seal import seal
from pytest_pveha.logbook.journal import read
from tests.simulated.cli.commands.cli_kit import Done, Shell
from tests.support.closed_ports import closed_port
from tests.support.signer import vouched_for
from tests.support.timestamp_authority import DAY, Authority, serving


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    """An authority with valid certificates."""
    return Authority(tmp_path_factory.mktemp("tsa") / "valid")


@pytest.fixture
def sealed(run_folder: Path) -> Path:
    """A sealed run without a timestamp."""
    (run_folder / "verdict.json").write_bytes(dump(judge(read(run_folder / "journal.jsonl"))))
    seal(run_folder, None, None)
    return run_folder


def files(folder: Path) -> set[str]:
    """The names of the folder's files."""
    return {path.name for path in folder.iterdir()}


@pytest.mark.slow
def test_a_timestamp_is_added_and_verified(shell: Shell, sealed: Path, authority: Authority) -> None:
    """By our command, and by openssl alone. A second request isn't sent."""
    before = files(sealed)
    with serving(authority.reply) as url:
        done = shell.pveha("timestamp", sealed, "--url", url, "--ca", authority.root)
    assert done.code == 0, done.err
    assert done.out.startswith("timestamped: 2")
    assert done.out.endswith("UTC, confirmed by /CN=Clock of the tests\n")
    assert files(sealed) - before == {"MANIFEST.tsr", "timestamp_ca.pem"}
    verified = shell.pveha("verify", sealed, vouched_for(sealed), "--timestamp-ca", authority.root)
    assert verified.code == 0, verified.out
    (line,) = verified.starting("timestamp")
    assert "MANIFEST existed at 2" in line
    assert "came with the run" in shell.pveha("verify", sealed).starting("timestamp")[0]
    assert shell.pveha("verify", sealed, vouched_for(sealed), "--timestamp-ca", sealed / "timestamp_ca.pem").code == 6
    command = ["openssl", "ts", "-verify", "-data", "MANIFEST", "-in", "MANIFEST.tsr", "-CAfile", authority.root]
    subprocess.run(command, cwd=sealed, check=True, capture_output=True)
    again = shell.pveha("timestamp", sealed, "--url", url)
    assert again.code == 0
    assert again.out.startswith("already timestamped: ")


@pytest.mark.slow
def test_without_internet_it_takes_two_steps(shell: Shell, sealed: Path, authority: Authority, tmp_path: Path) -> None:
    """The request is written to a file, and the answer is read from one. The request may be written again meanwhile."""
    query = tmp_path / "run.tsq"
    reply = tmp_path / "run.tsr"
    done = shell.pveha("timestamp", sealed, "--query", query)
    assert done.code == 0
    assert "curl " in done.out
    reply.write_bytes(authority.reply(query.read_bytes()))
    shell.pveha("timestamp", sealed, "--query", query)
    done = shell.pveha("timestamp", sealed, "--reply", reply, "--ca", authority.root)
    assert done.code == 0, done.err
    assert shell.pveha("verify", sealed, vouched_for(sealed), "--timestamp-ca", authority.root).code == 0


@pytest.mark.slow
def test_a_timestamp_outlives_its_authoritys_certificate(shell: Shell, sealed: Path, tmp_path: Path) -> None:
    """The certificate must have been valid when the timestamp was made, and may have expired since."""
    query = tmp_path / "run.tsq"
    reply = tmp_path / "run.tsr"
    shell.pveha("timestamp", sealed, "--query", query)
    until = datetime.now(UTC) + timedelta(seconds=5)
    authority = Authority(tmp_path / "short", until=until)
    reply.write_bytes(authority.reply(query.read_bytes()))
    time.sleep(max(0, (until - datetime.now(UTC)).total_seconds()) + 1)
    plain = ["openssl", "ts", "-verify", "-data", sealed / "MANIFEST", "-in", reply, "-CAfile", authority.root]
    assert b"expired" in subprocess.run(plain, capture_output=True, check=False).stderr
    assert shell.pveha("timestamp", sealed, "--reply", reply, "--ca", authority.root).code == 0
    assert shell.pveha("verify", sealed, vouched_for(sealed), "--timestamp-ca", authority.root).code == 0


def refused(done: Done, folder: Path, code: int, why: str) -> None:
    """It says why in one line, and the folder has no timestamp."""
    assert done.code == code, done.err
    assert len(done.err.splitlines()) == 1
    assert why in done.err
    assert "MANIFEST.tsr" not in files(folder)


@pytest.mark.slow
def test_a_wrong_answer_is_refused(shell: Shell, sealed: Path, authority: Authority, tmp_path: Path) -> None:
    """The answer to another request, for another file, from another authority, after its time, or no timestamp."""

    def asked(name: str) -> bytes:
        query = tmp_path / name
        make = ["openssl", "ts", "-query", "-data", sealed / name, "-sha256", "-cert", "-out", query]
        subprocess.run(make, check=True, capture_output=True)
        return query.read_bytes()

    expired = Authority(tmp_path / "expired", until=datetime.now(UTC) - DAY)
    answers: list[tuple[Callable[[bytes], bytes], Path, str]] = [
        (lambda _: authority.reply(asked("MANIFEST")), authority.root, "answers another request"),
        (lambda _: authority.reply(asked("journal.jsonl")), authority.root, "belongs to another file"),
        (Authority(tmp_path / "foreign").reply, authority.root, "don't confirm its authority"),
        (expired.reply, expired.root, "certificate has expired"),
        (Authority(tmp_path / "picky", digests="sha512").reply, authority.root, "the authority refused the request"),
        (lambda _: b"<!doctype html><title>Welcome", authority.root, "no timestamp reply; it begins with b'<!doctype"),
        (lambda _: b"", authority.root, "no timestamp reply"),
    ]
    for reply, root, why in answers:
        with serving(reply) as url:
            refused(shell.pveha("timestamp", sealed, "--url", url, "--ca", root), sealed, 1, why)


def test_no_answer_is_told(shell: Shell, sealed: Path, authority: Authority) -> None:
    """Exit code 6 for an error page and for a port where nobody listens."""
    with serving(lambda _: b"<html>Not here", status=404) as url:
        refused(shell.pveha("timestamp", sealed, "--url", url, "--ca", authority.root), sealed, 6, "answered 404")
    url = f"http://127.0.0.1:{closed_port()}"
    refused(shell.pveha("timestamp", sealed, "--url", url, "--ca", authority.root), sealed, 6, "Connection refused")


@pytest.mark.slow
def test_another_runs_timestamp_is_found(shell: Shell, sealed: Path, authority: Authority, tmp_path: Path) -> None:
    """``pveha verify`` fails if the timestamp is another MANIFEST's, is cut off, or is missing though expected."""
    without = shell.pveha("verify", sealed, "--timestamp-ca", authority.root)
    assert without.code == 1
    assert "is missing, but a timestamp is expected" in without.out
    query = tmp_path / "run.tsq"
    reply = tmp_path / "run.tsr"
    shell.pveha("timestamp", sealed, "--query", query)
    reply.write_bytes(authority.reply(query.read_bytes()))
    shell.pveha("timestamp", sealed, "--reply", reply, "--ca", authority.root)
    whole = (sealed / "MANIFEST.tsr").read_bytes()
    (sealed / "MANIFEST.tsr").write_bytes(whole[:-20])
    assert shell.pveha("verify", sealed).code == 1
    (sealed / "note.txt").write_text("added")
    seal(sealed, None, None)
    assert "MANIFEST.tsr" not in files(sealed)
    (sealed / "MANIFEST.tsr").write_bytes(whole)
    done = shell.pveha("verify", sealed)
    assert done.code == 1
    assert "MANIFEST.tsr: is not valid: it belongs to another file" in done.out


@pytest.mark.slow
def test_bad_input_is_one_message(shell: Shell, sealed: Path, authority: Authority, tmp_path: Path) -> None:
    """Exit code 4 for a missing authority, a missing file and an address that is none; 6 for an unsealed run."""
    text = tmp_path / "text"
    text.write_text("no certificate")
    root = authority.root
    for words, why in (
        ([], "--ca FILE"),
        (["--ca", root], "--url URL"),
        (["--ca", root, "--url", "ftp://tsa"], "is no http://"),
        (["--ca", root, "--reply", "nowhere"], "nowhere"),
        (["--query", tmp_path / "no" / "folder"], "cannot be written"),
    ):
        refused(shell.pveha("timestamp", sealed, *words), sealed, 4, why)
    refused(shell.pveha("timestamp", sealed, "--ca", text, "--url", "http://127.0.0.1:1"), sealed, 6, "no certificate")
    (sealed / "MANIFEST").unlink()
    refused(shell.pveha("timestamp", sealed, "--ca", root, "--url", "http://127.0.0.1:1"), sealed, 6, "is missing")
