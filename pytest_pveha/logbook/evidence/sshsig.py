"""Signs and verifies with OpenSSH's ``ssh-keygen -Y``, by a key in a file, an agent or a hardware token.

This module adds a stricter check of the signature's form, keys in PEM, and the answer to "who signed?". Formats:
OpenSSH PROTOCOL.sshsig and PROTOCOL.key; ssh-keygen(1), ALLOWED SIGNERS.
"""

import base64
import fnmatch
import hashlib
import os
import re
import shlex
import signal
import stat
import subprocess
import warnings
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.utils import CryptographyDeprecationWarning

from pytest_pveha.base import linux
from pytest_pveha.base.errors import BadSignature, EvidenceError
from pytest_pveha.base.whole_files import read_whole, text_of

NAMESPACE = "pveha-evidence"
"""The namespace of a run's seal. A signature in one namespace is not valid in another."""

SECONDS: Final = 60.0
"""How long ssh-keygen may take. Somebody may have to touch a token."""

_MAGIC = b"SSHSIG\x00\x00\x00\x01"
_BEGIN = "-----BEGIN SSH SIGNATURE-----\n"
_END = "-----END SSH SIGNATURE-----\n"
_WIDTH = 70
_MINIMUM_RSA_BITS = 2048
_IDENTITY = re.compile(r"[A-Za-z0-9][A-Za-z0-9@._+-]*")
_PUBLIC = re.compile(rb"\s*((?:ssh|ecdsa|sk)-[\w@.-]+) +([A-Za-z0-9+/=]+)(\s|$)")
_ENCODED_KEY = re.compile(r"[ \t](AAAA\S+)")
_BARE = re.compile(
    r"^[ \t]*(?P<type>(?:ssh|ecdsa|sk)-[\w@.-]+)[ \t]+(?P<key>AAAA[A-Za-z0-9+/=]+)(?P<comment>.*)", re.MULTILINE
)
_PRIVATE = re.compile(rb"(-----BEGIN OPENSSH PRIVATE KEY-----)(.+)(-----END OPENSSH PRIVATE KEY-----)", re.DOTALL)
_PRINCIPALS = re.compile(r'\s*("[^"]*"|[^\s"#]\S*)')
_ENVIRONMENT = ("PATH", "TZ", "SSH_SK_PROVIDER")
"""Variables that ssh-keygen gets: it needs TZ for dates in allowed_signers, and the provider for hardware tokens."""


def sign(data: bytes, key_path: Path, *, namespace: str = NAMESPACE) -> str:
    """Sign ``data`` with ssh-keygen, and return the armored signature. Some keys need an ssh-agent for that.

    Raises:
        EvidenceError: the key is missing, unreadable, readable by others, protected by a passphrase, or of a kind that
            can't sign here. The message says what to do.
    """
    key = _key(key_path)
    # -P: without it ssh-keygen asks for a passphrase
    result = _keygen("-Y", "sign", "-P", "", "-n", namespace, "-f", key.text, text=data, agent=key.elsewhere)
    if result.returncode == 0:
        armored = result.stdout.decode("ascii", errors="replace")
        # raises if a later verification would refuse the signature's form
        parse(armored)
        return armored
    complaints = _complaints(result, str(key_path))
    # ``elsewhere`` says why the key needs an agent, such as its passphrase
    if key.elsewhere is None:
        raise EvidenceError(f"signing key {key_path}: ssh-keygen cannot sign with it: {complaints}")
    trouble = (
        "the ssh-agent did not sign with it" if "SSH_AUTH_SOCK" in os.environ else "SSH_AUTH_SOCK names no ssh-agent"
    )
    raise EvidenceError(
        f"signing key {key_path}: {key.elsewhere}, and {trouble} ({complaints}); add the key to an agent with ssh-add, "
        "and run this again where SSH_AUTH_SOCK names it, or use a key without a passphrase kept at mode 0600, or "
        f"sign afterwards in the run's folder with: {_by_hand(key_path, namespace)}"
    )


def _by_hand(key_path: Path, namespace: str) -> str:
    """Return the shell line that signs a sealed folder. Without allowed_signers, its signature counts as damage."""
    public = key_path if key_path.suffix == ".pub" else f"{key_path}.pub"
    key, public = (shlex.quote(str(Path(path).absolute())) for path in (key_path, public))
    return (
        f'ssh-keygen -Y sign -n {namespace} -f {key} MANIFEST && echo "YOUR-ADDRESS $(cat {public})" > allowed_signers'
    )


def verify(data: bytes, armored: str, allowed: str, identity: str) -> None:
    """Return if ``identity`` signed exactly this data with a key that ``allowed`` lists for it now.

    Args:
        allowed: the text of an allowed_signers file.

    Raises:
        BadSignature: in every other case. The message says what is wrong.
        EvidenceError: ssh-keygen can't be run.
    """
    signed_by = signers(data, armored, allowed)
    if not any(matches(principals, identity) for principals in signed_by):
        raise BadSignature(f"signed by {', '.join(signed_by)}, not by {identity!r}")


def signers(data: bytes, armored: str, allowed: str, *, namespace: str = NAMESPACE) -> list[str]:
    """Return the owners whose lines in the allowed_signers text ``allowed`` accept this signature of ``data``.

    Raises:
        BadSignature, EvidenceError: as for verify.
    """
    signature = _parse_for(armored, namespace)
    allowed_file = allowed.encode()
    verified = []
    for principals in _owners(signature, allowed):
        # ssh-keygen needs one name, and "!" excludes one
        name = next((pattern for pattern in principals.split(",") if not pattern.startswith("!")), "")
        words = ("-n", namespace, "-I", name, "-f", allowed_file, "-s", armored.encode())
        if _keygen("-Y", "verify", *words, text=data).returncode == 0:
            verified.append(principals)
    if not verified:
        _check(signature, data, armored)  # raises first if the data or the signature was changed
        lookup = _keygen("-Y", "find-principals", "-f", allowed_file, "-s", armored.encode())
        raise BadSignature(
            f"made by {signature.fingerprint}, a key that is not among the allowed signers, not allowed for "
            f"{namespace.removeprefix('pveha-')}, or not valid at this time ({_complaints(lookup, 'allowed_signers')})"
        )
    return verified


def intact(data: bytes, armored: str, *, namespace: str = NAMESPACE) -> Signature:
    """Return the signature if the key that it names signed exactly this data, whoever owns that key.

    Raises:
        BadSignature, EvidenceError: as for verify.
    """
    signature = _parse_for(armored, namespace)
    _check(signature, data, armored)
    return signature


def allowed_signers(identity: str, key_path: Path, *, namespace: str = NAMESPACE) -> str:
    """Return the allowed_signers line that allows this key to sign as ``identity`` in that namespace alone.

    Raises:
        EvidenceError: the key can't be used, or the identity has characters with another meaning in that file.
    """
    if not is_identity(identity):
        raise EvidenceError(
            f"the signer identity {identity!r} cannot stand in an allowed_signers file; "
            "use letters, digits and @ . _ + - only, as in ha-team@example.org"
        )
    blob = public_key(key_path)
    return f'{identity} namespaces="{namespace}" {_strings(blob)[0].decode()} {base64.b64encode(blob).decode()}\n'


def is_identity(text: str) -> bool:
    """Return whether the text can name a signer in an allowed_signers file."""
    return _IDENTITY.fullmatch(text) is not None


def owner(key_path: Path) -> str:
    """Return a name for the key's owner: the comment in its public key file, or else a name made from its checksum.

    Raises:
        EvidenceError: as for sign.
    """
    key_base64 = base64.b64encode(public_key(key_path)).decode()
    for path in (Path(f"{key_path}.pub"), key_path):
        with suppress(OSError):
            if (line := _BARE.match(text_of(read_whole(path)))) and line["key"] == key_base64:
                return _owner(key_base64, line["comment"])
    return _owner(key_base64, "")


def with_owners(allowed: str, identity: str | None = None) -> str:
    """Return an allowed_signers text in which each bare public key, as in a ``.pub`` file, has an owner.

    That is ``identity``, or else the key's comment, or else a name made from its checksum.
    """

    def owned(line: re.Match[str]) -> str:
        name = identity if identity and is_identity(identity) else _owner(line["key"], line["comment"])
        return f"{name} {line['type']} {line['key']}"

    return _BARE.sub(owned, allowed)


def _owner(key: str, comment: str) -> str:
    comment = comment.strip()
    return comment if is_identity(comment) else f"key-{hashlib.sha256(key.encode()).hexdigest()[:12]}"


def throwaway_key(path: Path, comment: str) -> None:
    """Create an ed25519 key at ``path`` with mode 0600, and its public half at ``path``.pub.

    Raises FileExistsError if there is a file already.
    """
    if path.exists():
        raise FileExistsError(path)
    done = _keygen("-q", "-t", "ed25519", "-N", "", "-C", comment, "-f", str(path))
    if done.returncode:
        raise EvidenceError(f"{path}: ssh-keygen cannot make a key there: {_complaints(done, str(path))}")


# --- the tool


def _keygen(*words: str | bytes, text: bytes = b"", agent: str | None = None) -> subprocess.CompletedProcess[bytes]:
    """Run ssh-keygen with ``text`` as its input and return its result. It can't prompt anybody.

    Args:
        words: its arguments. Bytes are passed as a file in memory.
        agent: why it may use the ssh-agent; None if it may not.

    Raises:
        EvidenceError: it is not installed, or didn't end in time.
    """
    environment = {name: os.environ[name] for name in _ENVIRONMENT if name in os.environ}
    environment |= {"LC_ALL": "C", "SSH_ASKPASS_REQUIRE": "never"}
    if agent is not None and "SSH_AUTH_SOCK" in os.environ:
        environment["SSH_AUTH_SOCK"] = os.environ["SSH_AUTH_SOCK"]
    with ExitStack() as files:
        command = ["ssh-keygen"]
        descriptors = []
        for word in words:
            if isinstance(word, bytes):
                file = files.enter_context(os.fdopen(linux.memfd_create(), "wb", buffering=0))
                os.fchmod(file.fileno(), 0o600)  # ssh-keygen refuses a private key that others may read
                file.write(word)
                descriptors.append(file.fileno())
            command.append(word if isinstance(word, str) else f"/dev/fd/{descriptors[-1]}")
        try:
            process = subprocess.Popen(
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                env=environment,
                pass_fds=descriptors,
                start_new_session=True,  # without a terminal it can't prompt, and killing the group ends its helpers
            )
        except OSError as error:
            raise EvidenceError(f"ssh-keygen cannot be run ({error.strerror}): install openssh-client") from None
        with process:
            try:
                output, errors = process.communicate(text, timeout=SECONDS)
            except BaseException as error:
                # the process is not reaped yet, so the group id is still its own
                os.killpg(process.pid, signal.SIGKILL)
                if not isinstance(error, subprocess.TimeoutExpired):
                    raise
                raise EvidenceError(
                    f"ssh-keygen did not end within {SECONDS:g} s; a token may have waited for a touch, or an "
                    "ssh-agent for a confirmation"
                ) from None
    return subprocess.CompletedProcess(command, process.returncode, output, errors)


def _complaints(done: subprocess.CompletedProcess[bytes], file: str) -> str:
    """Return ssh-keygen's error messages, with that name in place of the file in memory."""
    lines = done.stderr.decode(errors="backslashreplace").split("\n")
    complaints = "; ".join(re.sub(r"/dev/fd/\d+", lambda _: file, line.strip()) for line in lines if line.strip())
    if "No user exists for uid" in complaints:  # for example in a container that runs under a bare user id
        complaints += ", and it needs one: add a line for this user to /etc/passwd, or mount one that has it"
    return complaints


# --- a key


@dataclass(frozen=True, slots=True)
class _Key:
    text: bytes = field(repr=False)
    """The key in a form that ssh-keygen reads."""
    blob: bytes
    """The public half."""
    elsewhere: str | None
    """Why an agent may have to sign; None if the file is enough."""


def public_key(key_path: Path) -> bytes:
    """Return the key's public half, in the form of ``Signature.key_blob``.

    Raises:
        EvidenceError: as for sign.
    """
    return _key(key_path).blob


def _key(path: Path) -> _Key:
    """Return the key in that file: a private one in OpenSSH's format or in PEM, or a public one.

    Raises:
        EvidenceError: as for sign.
    """
    try:
        mode = path.stat().st_mode
        raw = read_whole(path)
    except OSError as error:
        raise EvidenceError(
            f"signing key {path}: cannot be read ({error.strerror}); "
            "name a readable key in evidence.signing_key, or remove that line"
        ) from error
    public_match = _PUBLIC.match(raw)
    if stat.S_IMODE(mode) & 0o077 and public_match is None:
        raise EvidenceError(
            f"signing key {path}: others can read it (mode {stat.S_IMODE(mode):04o}), so its signature proves nothing; "
            f"chmod 600 {shlex.quote(str(path))}, or make a new key if anyone may have copied it"
        )
    try:
        if public_match is not None:
            key = _Key(raw, base64.b64decode(public_match[2], validate=True), "it is a public key")
        else:
            key = _private(raw if b"BEGIN OPENSSH PRIVATE KEY" in raw else _from_pem(raw))
        kind, *numbers = _strings(key.blob)
        bits = _bits(numbers[1]) if kind == b"ssh-rsa" else None  # an RSA key has the exponent, and then the modulus
    except TypeError as error:  # cryptography raises this for an encrypted key
        raise EvidenceError(
            f"signing key {path}: is in PEM and has a passphrase, which nobody can type here; convert it to "
            f"OpenSSH's format with ssh-keygen -p -f {shlex.quote(str(path))}, and add it to an agent with ssh-add"
        ) from error
    except (ValueError, IndexError, UnsupportedAlgorithm) as error:
        raise EvidenceError(
            f"signing key {path}: is not a key that can sign here ({error}); "
            "make one with: ssh-keygen -t ed25519 -N '' -f FILE"
        ) from error
    if bits is not None and bits < _MINIMUM_RSA_BITS:
        raise EvidenceError(
            f"signing key {path}: RSA with {bits} bits is too short; make one with: ssh-keygen -t ed25519"
        )
    return key


def _private(raw: bytes) -> _Key:
    """Parse a private key in OpenSSH's format, for its public half and for whether it needs an agent.

    The key's text gets new line ends, since an environment variable loses the last one.
    """
    match = _PRIVATE.search(raw)
    if match is None:
        raise ValueError("it is incomplete")
    body = b"".join(match[2].split())
    content = base64.b64decode(body, validate=True).removeprefix(b"openssh-key-v1\0")
    cipher, end = _string_at(content, 0)
    for _ in ("kdf", "its options"):
        _, end = _string_at(content, end)
    blob, _ = _string_at(content, end + 4)  # four bytes have the number of keys
    passphrase_reason = "it is protected by a passphrase" if cipher != b"none" else None
    token_reason = "it is in a hardware token" if _strings(blob)[0].startswith(b"sk-") else None
    return _Key(b"\n".join((match[1], body, match[3], b"")), blob, passphrase_reason or token_reason)


def _from_pem(raw: bytes) -> bytes:
    """Convert the key to OpenSSH's format: in PEM, ssh-keygen -Y sign finds no public half and reads no ed25519."""
    with warnings.catch_warnings(action="ignore", category=CryptographyDeprecationWarning):  # we refuse DSA below
        key = serialization.load_pem_private_key(raw, password=None)
    if not isinstance(key, ed25519.Ed25519PrivateKey | ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey):
        raise ValueError("only Ed25519, ECDSA and RSA can")
    encoding = serialization.Encoding.PEM
    form = serialization.PrivateFormat.OpenSSH
    return key.private_bytes(encoding, form, serialization.NoEncryption())


# --- reading a signature


@dataclass(frozen=True, slots=True)
class Signature:
    """The key and namespace that a signature names. Neither is verified yet."""

    key_blob: bytes = field(repr=False)
    namespace: str

    @property
    def fingerprint(self) -> str:
        """The key's fingerprint, as ssh-keygen -l prints it."""
        return "SHA256:" + base64.b64encode(hashlib.sha256(self.key_blob).digest()).decode().rstrip("=")


def parse(armored: str) -> Signature:
    """Return the key and namespace that an armored signature names.

    ssh-keygen ignores line ends, the reserved field and leading zeros. This check notices every changed byte.

    Raises:
        BadSignature: it is not exactly one signature in the form that ssh-keygen writes.
    """
    try:
        blob = _without_armor(armored)
        if not blob.startswith(_MAGIC):
            raise ValueError("it is not an SSHSIG of version 1")
        key_blob, namespace, reserved, _, signature = _strings(blob[len(_MAGIC) :])
        kind, *numbers = _strings(key_blob)
        _, end = _string_at(signature, 0)  # the algorithm's name comes before the value
        value, _ = _string_at(signature, end)
        # ssh-keygen pads an RSA signature to the length of the key's modulus, which is the key's second number
        if reserved or (kind == b"ssh-rsa" and len(value) != (_bits(numbers[1]) + 7) // 8):
            raise ValueError("it has a field with a value that ssh-keygen does not write")
        if kind.startswith(b"ecdsa-") and any(part != _shortest(part) for part in _strings(value)):
            raise ValueError("it has a number that is not in its shortest form")
        return Signature(key_blob, namespace.decode("ascii"))
    except (ValueError, IndexError) as error:
        raise BadSignature(f"the signature cannot be read: {error}") from error


def _without_armor(armored: str) -> bytes:
    """Decode a signature's text. Raises ValueError unless ssh-keygen would write exactly this text for the result."""
    if not (armored.startswith(_BEGIN) and armored.endswith(_END)):
        raise ValueError("its first or last line is not that of an SSH signature")
    blob = base64.b64decode(armored[len(_BEGIN) : -len(_END)].replace("\n", ""), validate=True)
    text = base64.b64encode(blob).decode()
    lines = [text[start : start + _WIDTH] + "\n" for start in range(0, len(text), _WIDTH)]
    if _BEGIN + "".join(lines) + _END != armored:
        raise ValueError("it is not in the form that ssh-keygen writes: the file was changed")
    return blob


def _parse_for(armored: str, namespace: str) -> Signature:
    signature = parse(armored)
    if signature.namespace != namespace:
        raise BadSignature(f"signed as {signature.namespace!r}, not as {namespace!r}: it was made for something else")
    return signature


def _check(signature: Signature, data: bytes, armored: str) -> None:
    """Return if the key that the signature names made it for this data. Raises BadSignature if not."""
    words = ("-n", signature.namespace, "-s", armored.encode())
    if _keygen("-Y", "check-novalidate", *words, text=data).returncode:
        raise BadSignature("the signature does not match this text: one of them was changed")


# --- the allowed_signers file


def read_allowed(path: Path, what: str) -> str:
    """Return the text of an allowed_signers or ``.pub`` file, also one from Windows. ``what`` names it in errors.

    Raises:
        EvidenceError: it can't be read, or has no public key. That says nothing about any signature.
    """
    try:
        text = text_of(read_whole(path))
    except OSError as error:
        raise EvidenceError(f"{what} {path}: cannot be read ({error.strerror})") from error
    if text.lstrip().startswith("-----BEGIN") and "PRIVATE KEY-----" in text:
        raise EvidenceError(f"{what} {path}: is a private key; name its public half, usually {path}.pub")
    if not any(map(_is_whole_key, _ENCODED_KEY.findall(text))):
        raise EvidenceError(
            f"{what} {path}: has no whole public key; expected lines like “ops@example.org ssh-ed25519 AAAA…”, each "
            "key on one line"
        )
    return text


def _is_whole_key(encoded: str) -> bool:
    """Return whether this is a series of strings with their lengths, as each public key is (RFC 4253, section 6.6)."""
    try:
        blob = base64.b64decode(encoded, validate=True)
    except ValueError:
        return False
    end = 0
    while end < len(blob):
        end += 4 + int.from_bytes(blob[end : end + 4])
    return end == len(blob)


def _owners(signature: Signature, allowed: str) -> list[str]:
    """Return the owners in the lines with this key. ssh-keygen decides whether a line allows the signature."""
    key = base64.b64encode(signature.key_blob).decode()
    lines = [_PRINCIPALS.match(line) for line in allowed.split("\n") if key in line.split()]
    return [line[1].strip('"') for line in lines if line is not None]


def matches(patterns: str, name: str) -> bool:
    """Return whether a pattern list of ssh_config(5) matches: commas, ``*``, ``?``, and ``!``, which wins."""
    matched = False
    for pattern in patterns.split(","):
        # ssh has no [sets], unlike fnmatch
        if fnmatch.fnmatchcase(name, pattern.removeprefix("!").replace("[", "[[]")):
            if pattern.startswith("!"):
                return False
            matched = True
    return matched


# --- SSH's wire encoding (RFC 4251 §5)


def _string_at(data: bytes, offset: int) -> tuple[bytes, int]:
    start = offset + 4
    end = start + int.from_bytes(data[offset:start], "big")
    if start > len(data) or end > len(data):
        raise ValueError("cut off")
    return data[start:end], end


def _strings(data: bytes) -> list[bytes]:
    """Split the data into its strings. Raises ValueError if anything else follows them."""
    parts = []
    offset = 0
    while offset < len(data):
        part, offset = _string_at(data, offset)
        parts.append(part)
    return parts


def _bits(mpint: bytes) -> int:
    return int.from_bytes(mpint, "big").bit_length()


def _shortest(mpint: bytes) -> bytes:
    value = int.from_bytes(mpint, "big")
    return value.to_bytes(value.bit_length() // 8 + 1, "big")
