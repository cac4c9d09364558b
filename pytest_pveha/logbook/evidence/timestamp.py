"""Trusted timestamps of a run's MANIFEST (RFC 3161): requested over HTTP, made and checked with ``openssl ts``."""

import json
import os
import re
import ssl
import subprocess
import tempfile
import threading
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

lazy import requests

from pytest_pveha.base.errors import BadSignature, EvidenceError
from pytest_pveha.base.whole_files import read_whole, text_of
from pytest_pveha.logbook.evidence.manifest import (
    AUTHORITY,
    MANIFEST,
    TIMESTAMP,
    SealFinding,
    document_in,
    is_plain_file,
    write_durably,
)

MEDIA_TYPE: Final = "application/timestamp-query"
"""The request's media type: RFC 3161, section 3.4."""
ENVIRONMENT_KEY: Final = "timestamp_authority"
"""The key of environment.json with the address of the run's authority."""
AUTHORITY_TIMEOUT: Final = 20.0
"""Seconds for the authority's whole answer."""

_LARGEST: Final = 1 << 20
"""Bytes. A reply with all its certificates has less than 20,000."""
_ERROR = re.compile(r"^[^:\n]*:error:[^:\n]*:[^:\n]*:[^:\n]*:(?P<reason>[^:\n]*):[^:\n]*:\d+:(?P<more>[^\n]*)", re.M)
_AT = re.compile(r"^Time stamp: (\w{3} [ \d]\d \d\d:\d\d:\d\d)(?:\.\d+)? (\d{4}) GMT$", re.M)
_BY = re.compile(r"^TSA: (?:DirName:)?(.+)$", re.M)
_MEANINGS: Final = {
    "message imprint mismatch": "it belongs to another file, not to this MANIFEST",
    "nonce mismatch": "it answers another request",
    "nonce not returned": "it answers another request",
    "no time stamp token": "the authority refused the request",
    "certificate verify error": "the given certificates don't confirm its authority",
}
"""What some of OpenSSL's reasons mean."""


@dataclass(frozen=True, slots=True)
class Timestamp:
    """When the MANIFEST existed, and who says so."""

    at: datetime
    authority: str

    def __str__(self) -> str:
        return f"{self.at:%Y-%m-%d %H:%M:%S} UTC, confirmed by {self.authority}"


def query(run_dir: Path, *, nonce: bool = False) -> bytes:
    """Return the request for a timestamp of the run's MANIFEST.

    Without a nonce it is always the same, so a reply from another day or machine fits too. That is safe: the reply
    names the MANIFEST's checksum, and an older one would only prove more.
    """
    with tempfile.TemporaryDirectory(prefix="pveha-") as place:
        written = Path(place) / "query"
        words = ["-query", "-data", str(_manifest(run_dir)), "-sha256", "-cert", "-out", str(written)]
        done = _openssl(*words, *([] if nonce else ["-no_nonce"]))
        if done.returncode:
            raise EvidenceError(f"openssl cannot make a timestamp request: {_complaint(done.stderr)}")
        return written.read_bytes()


def request(run_dir: Path, url: str, authority: Path) -> Timestamp:
    """Request a timestamp over HTTP, check it, and store it in the run folder.

    Args:
        authority: the authority's certificates in PEM, from the root on.

    Raises:
        EvidenceError: no usable answer came in time. The folder stays as it was.
        BadSignature: the answer is no valid timestamp of this MANIFEST, or not that authority's.
    """
    certificates = _certificates(authority)
    asked = query(run_dir, nonce=True)
    return _store(run_dir, _post(url, asked), certificates, asked)


def add(run_dir: Path, reply: bytes, authority: Path) -> Timestamp:
    """Check and store a reply that was fetched elsewhere; arguments and errors as for ``request``."""
    return _store(run_dir, reply, _certificates(authority), None)


def keep_authority(run_dir: Path, authority: Path) -> None:
    """Keep the authority's certificates in the run folder, so that a timestamp can be added later."""
    write_durably(run_dir / AUTHORITY, _certificates(authority))


def expected_authority(run_dir: Path) -> str | None:
    """Return the address of the authority that the run's inventory named."""
    try:
        address = json.loads((run_dir / (document_in(run_dir) or "environment.json")).read_bytes()).get(ENVIRONMENT_KEY)
    except OSError, ValueError, AttributeError, RecursionError:
        return None
    return address if isinstance(address, str) else None


def stored(run_dir: Path, authority: Path | None = None) -> Timestamp | None:
    """Return the run's timestamp; None if it has none.

    Args:
        authority: the authority's certificates; default: those in the run folder.

    Raises:
        EvidenceError, BadSignature: as for ``request``.
    """
    reply = run_dir / TIMESTAMP
    if not is_plain_file(reply):
        return None
    if authority is None and not is_plain_file(run_dir / AUTHORITY):
        raise BadSignature(f"{AUTHORITY} is missing; name the authority's certificates with --timestamp-ca FILE")
    return _verified(run_dir, reply.read_bytes(), _certificates(authority or run_dir / AUTHORITY), None)


def check_timestamp(run_dir: Path, authority: Path | None) -> tuple[list[str], list[SealFinding]]:
    """Verify the run's timestamp. Return the report's lines, and the findings; at least one of them is empty.

    Args:
        authority: the authority's certificates, which the reader didn't get with the run. If given, the run must have a
            timestamp.

    Raises:
        EvidenceError: ``authority`` is unusable, which says nothing about the run.
    """
    if authority is not None:
        _certificates(authority)
    try:
        timestamp = stored(run_dir, authority)
    except BadSignature as error:
        return [], [SealFinding("timestamp", TIMESTAMP, str(error))]
    except EvidenceError as error:
        if authority is not None:
            return [], [SealFinding("timestamp", TIMESTAMP, f"could not be checked: {error}")]
        return [f"timestamp  NOT CHECKED: {error}"], []
    if timestamp is None:
        if authority is not None:
            return [], [SealFinding("timestamp", TIMESTAMP, "is missing, but a timestamp is expected")]
        if expected_authority(run_dir) is not None:
            return [f"timestamp  none yet, though the inventory names an authority: pveha timestamp {run_dir}"], []
        return [], []
    trust_remark = (
        "but the authority's certificate came with the run: compare it with the authority's own"
        if authority is None
        else "and the given certificates are that authority's"
    )
    return [f"timestamp  {MANIFEST} existed at {timestamp}; {trust_remark}"], []


def _store(run_dir: Path, reply: bytes, certificates: bytes, sent_query: bytes | None) -> Timestamp:
    """Verify the reply, and write it and the authority's certificates into the run folder."""
    timestamp = _verified(run_dir, reply, certificates, sent_query)
    write_durably(run_dir / AUTHORITY, certificates)
    write_durably(run_dir / TIMESTAMP, reply)
    return timestamp


def _verified(run_dir: Path, reply: bytes, certificates: bytes, sent_query: bytes | None) -> Timestamp:
    """Check the reply with openssl against ``sent_query``, or else the MANIFEST. Return its timestamp, or raise.

    The certificates must have been valid at the time that it names: an authority's certificate expires long before the
    evidence loses its value.
    """
    with tempfile.TemporaryDirectory(prefix="pveha-") as place:
        files = {"reply": reply, "authority": certificates, "query": sent_query or b""}
        for name, content in files.items():
            (Path(place) / name).write_bytes(content)
        reply_option = ["-in", f"{place}/reply"]
        dump = _openssl("-reply", *reply_option, "-text")
        if dump.returncode:
            raise BadSignature(f"is no timestamp reply; it begins with {reply[:40]!r}")
        # only the part after this heading is signed
        text = dump.stdout.decode("utf-8", "replace").rpartition("\nTST info:\n")[2]
        time_match = _AT.search(text)
        seconds = ssl.cert_time_to_seconds(f"{time_match[1]} {time_match[2]} GMT") if time_match else None
        subject_option = ["-queryfile", f"{place}/query"] if sent_query else ["-data", str(_manifest(run_dir))]
        time_option = [] if seconds is None else ["-attime", str(seconds)]
        done = _openssl("-verify", *time_option, *subject_option, *reply_option, "-CAfile", f"{place}/authority")
    if done.returncode or seconds is None:
        raise BadSignature(f"is not valid: {_complaint(done.stderr)}")
    authority_match = _BY.search(text)
    return Timestamp(
        datetime.fromtimestamp(seconds, UTC), authority_match[1] if authority_match else "an authority without a name"
    )


def _manifest(run_dir: Path) -> Path:
    manifest = run_dir / MANIFEST
    if not is_plain_file(manifest):
        raise EvidenceError(f"{manifest}: is missing; a run is sealed at its end, and only then has a timestamp")
    return manifest.absolute()


def _certificates(path: Path) -> bytes:
    try:
        content = text_of(read_whole(path)).encode()
    except OSError as error:
        raise EvidenceError(f"{path}: the authority's certificates cannot be read ({error.strerror})") from None
    if b"-----BEGIN CERTIFICATE-----" not in content:
        raise EvidenceError(f"{path}: contains no certificate in PEM; get the authority's root certificate")
    return content


def _openssl(*words: str) -> subprocess.CompletedProcess[bytes]:
    command = ["openssl", "ts", *words]
    environment = {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C"}
    try:
        return subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, env=environment, timeout=AUTHORITY_TIMEOUT
        )
    except OSError as error:
        raise EvidenceError(f"openssl cannot be run ({error.strerror}): install openssl") from None
    except subprocess.TimeoutExpired:
        raise EvidenceError(f"openssl did not end within {AUTHORITY_TIMEOUT:g} s") from None


def _complaint(errors: bytes) -> str:
    """Return the reason in the last error that openssl printed."""
    text = errors.decode("utf-8", "replace")
    error_lines = list(_ERROR.finditer(text))
    if not error_lines:
        return text.strip().rpartition("\n")[2] or "openssl gives no reason"
    reason = error_lines[-1]["reason"]
    detail = error_lines[-1]["more"].removeprefix("Verify error:").strip()
    meaning = _MEANINGS.get(reason, reason)
    return f"{meaning} ({detail})" if detail else meaning


def _post(url: str, body: bytes) -> bytes:
    """Send the query to the authority, and return its reply. Raises EvidenceError if that takes too long or fails."""
    replies: list[bytes | EvidenceError] = []

    def ask() -> None:
        try:
            replies.append(_answer(url, body))
        except requests.RequestException as error:
            replies.append(EvidenceError(f"{url}: no answer ({_cause(error)})"))
        except EvidenceError as error:
            replies.append(error)

    # requests limits only the silence between two packets
    asking = threading.Thread(target=ask, name="timestamp", daemon=True)
    asking.start()
    asking.join(AUTHORITY_TIMEOUT)
    reply = replies[0] if replies else EvidenceError(f"{url}: no whole answer within {AUTHORITY_TIMEOUT:g} s")
    if isinstance(reply, EvidenceError):
        raise reply
    return reply


def _answer(url: str, body: bytes) -> bytes:
    """Post the query, and return the reply's bytes. Raises EvidenceError unless it has status 200 and a sane size."""
    headers = {"Content-Type": MEDIA_TYPE}
    with requests.post(
        url, data=body, headers=headers, timeout=AUTHORITY_TIMEOUT, stream=True, allow_redirects=False
    ) as answer:
        if answer.status_code != 200:
            raise EvidenceError(f"{url}: answered {answer.status_code} {answer.reason}, and no timestamp")
        content = b""
        for part in answer.iter_content(1 << 14):
            content += part
            if len(content) > _LARGEST:
                raise EvidenceError(f"{url}: answered with more than {_LARGEST} bytes, which is no timestamp")
        return content


def _cause(error: BaseException) -> str:
    """Return the innermost reason: requests wraps it into several others."""
    while (inner := error.__cause__ or error.__context__) is not None:
        error = inner
    return getattr(error, "strerror", None) or str(error) or type(error).__name__
