"""Signatures: ssh-keygen takes ours, we take ssh-keygen's, and nothing else passes either."""

import base64
import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa

from pytest_pveha.base.errors import BadSignature, EvidenceError
from pytest_pveha.base.whole_files import text_of
from pytest_pveha.logbook.evidence import sshsig

pytestmark = pytest.mark.skipif(shutil.which("ssh-keygen") is None, reason="ssh-keygen is not installed")

DATA = b"0" * 64 + b"  journal.jsonl\n"
WHO = "ha-team@example.org"
KINDS = {
    "ed25519": ["-t", "ed25519"],
    "rsa": ["-t", "rsa", "-b", "2048"],
    "ecdsa-256": ["-t", "ecdsa", "-b", "256"],
    "ecdsa-384": ["-t", "ecdsa", "-b", "384"],
    "ecdsa-521": ["-t", "ecdsa", "-b", "521"],
}


def ssh_keygen(*arguments: str | Path, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(["ssh-keygen", *arguments], input=stdin, capture_output=True, check=False)


def make_key(path: Path, *arguments: str) -> Path:
    made = ssh_keygen("-q", *arguments, "-f", path, *(() if "-N" in arguments else ("-N", "")))
    assert made.returncode == 0, made.stderr
    return path


def openssh_verify(folder: Path, armored: str, allowed: str, data: bytes = DATA, who: str = WHO) -> bool:
    (folder / "s.sig").write_text(armored)
    (folder / "allowed").write_text(allowed)
    done = ssh_keygen(
        "-Y", "verify", "-f", folder / "allowed", "-I", who, "-n", "pveha-evidence", "-s", folder / "s.sig", stdin=data
    )
    return done.returncode == 0


@pytest.fixture(scope="module")
def key(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("key") / "id"
    sshsig.throwaway_key(path, "throw-away key of a test")
    return path


@pytest.mark.parametrize("kind", KINDS)
def test_openssh_accepts_what_we_sign(tmp_path: Path, kind: str) -> None:
    """A signature made here by any kind of key passes ssh-keygen -Y verify and our own verifier."""
    key = make_key(tmp_path / "id", *KINDS[kind])
    armored = sshsig.sign(DATA, key)
    allowed = sshsig.allowed_signers(WHO, key)
    assert openssh_verify(tmp_path, armored, allowed)
    assert not openssh_verify(tmp_path, armored, allowed, data=DATA + b"x")
    assert not openssh_verify(tmp_path, armored, allowed, who="somebody@example.org")
    sshsig.verify(DATA, armored, allowed, WHO)


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_we_accept_what_openssh_signs(tmp_path: Path, kind: str) -> None:
    """A signature made by ssh-keygen -Y sign passes our verifier, and fails for other data."""
    key = make_key(tmp_path / "id", *KINDS[kind])
    made = ssh_keygen("-Y", "sign", "-n", "pveha-evidence", "-f", key, stdin=DATA)
    allowed = sshsig.allowed_signers(WHO, key)
    sshsig.verify(DATA, made.stdout.decode(), allowed, WHO)
    with pytest.raises(BadSignature, match="does not match this text"):
        sshsig.verify(DATA + b"x", made.stdout.decode(), allowed, WHO)


def test_ed25519_gives_the_bytes_openssh_gives(tmp_path: Path) -> None:
    """Ed25519 signs without chance, so our armored text equals ssh-keygen's."""
    key = make_key(tmp_path / "id", "-t", "ed25519")
    made = ssh_keygen("-Y", "sign", "-n", "pveha-evidence", "-f", key, stdin=DATA)
    assert sshsig.sign(DATA, key) == made.stdout.decode()


def test_a_throwaway_key_is_private(tmp_path: Path) -> None:
    """The throw-away key is 0600, has a public half, and never replaces a key that is there."""
    path = tmp_path / "id"
    sshsig.throwaway_key(path, "made for one run")
    assert path.stat().st_mode & 0o777 == 0o600
    public = path.with_name("id.pub").read_text()
    assert public.startswith("ssh-ed25519 ")
    assert public.endswith(" made for one run\n")
    with pytest.raises(FileExistsError):
        sshsig.throwaway_key(path, "again")


@pytest.mark.slow
def test_every_changed_byte_of_a_signature_is_seen(key: Path) -> None:
    """No single byte of the signature file can change, go or come without the verifier saying so."""
    armored = sshsig.sign(DATA, key)
    allowed = sshsig.allowed_signers(WHO, key)
    for n in range(len(armored)):
        flipped = chr(ord(armored[n]) ^ 1)
        for tampered in (armored[:n] + flipped + armored[n + 1 :], armored[:n] + armored[n + 1 :]):
            with pytest.raises(BadSignature):
                sshsig.verify(DATA, tampered, allowed, WHO)
    for tampered in (armored + "\n", "\n" + armored, armored.replace("\n", "\r\n"), armored + armored, ""):
        with pytest.raises(BadSignature):
            sshsig.verify(DATA, tampered, allowed, WHO)


def test_a_signature_for_something_else_is_refused(tmp_path: Path) -> None:
    """A signature made in another namespace (a git commit, a file) is not evidence."""
    key = make_key(tmp_path / "id", "-t", "ed25519")
    made = ssh_keygen("-Y", "sign", "-n", "file", "-f", key, stdin=DATA)
    with pytest.raises(BadSignature, match="made for something else"):
        sshsig.verify(DATA, made.stdout.decode(), sshsig.allowed_signers(WHO, key), WHO)


def test_another_key_is_refused(tmp_path: Path, key: Path) -> None:
    """A valid signature by a key that is not among the allowed signers does not verify, and the key is named."""
    other = make_key(tmp_path / "id", "-t", "ed25519")
    with pytest.raises(BadSignature, match=r"SHA256:\S+, a key that is not among the allowed signers"):
        sshsig.verify(DATA, sshsig.sign(DATA, key), sshsig.allowed_signers(WHO, other), WHO)
    with pytest.raises(BadSignature, match=r"not by 'boss@example\.org'"):
        sshsig.verify(DATA, sshsig.sign(DATA, key), sshsig.allowed_signers(WHO, key), "boss@example.org")


@pytest.mark.parametrize(
    ("options", "good"),
    [
        ("", True),
        ('namespaces="pveha-evidence"', True),
        ('namespaces="git,pveha-*"', True),
        ('namespaces="git"', False),
        ('namespaces="*,!pveha-evidence"', False),
        ('valid-after="20200101Z",valid-before="20991231235959Z"', True),
        ('valid-after="20990301"', False),
        ('valid-before="202001310000Z"', False),
        ("cert-authority", False),
    ],
)
def test_allowed_signers_options_mean_what_openssh_means(tmp_path: Path, key: Path, options: str, good: bool) -> None:
    """Namespaces and validity in an allowed_signers file decide as they do for ssh-keygen."""
    public = key.with_name("id.pub").read_text()
    allowed = f"# who may sign\n\nx@y,*@example.org {options} {public}"
    armored = sshsig.sign(DATA, key)
    (tmp_path / "s.sig").write_text(armored)
    (tmp_path / "allowed").write_text(allowed)
    openssh = ssh_keygen(
        *("-Y", "verify", "-f", tmp_path / "allowed", "-I", WHO, "-n", "pveha-evidence"),
        *("-s", tmp_path / "s.sig"),
        stdin=DATA,
    )
    if good:
        sshsig.verify(DATA, armored, allowed, WHO)
    else:
        with pytest.raises(BadSignature):
            sshsig.verify(DATA, armored, allowed, WHO)
    assert (openssh.returncode == 0) is good


@pytest.mark.parametrize(
    "line",
    [
        "nonsense",
        "who ssh-ed25519",
        "who ssh-ed25519 !!!",
        'who namespaces="x ssh-ed25519 AAAA',
        'who valid-after="x" KEY',
    ],
)
def test_an_unreadable_allowed_signers_file_is_no_permission(key: Path, line: str) -> None:
    """What cannot be read in allowed_signers is an error, never a signer."""
    public = " ".join(key.with_name("id.pub").read_text().split()[:2])
    with pytest.raises(BadSignature, match="allowed_signers"):
        sshsig.verify(DATA, sshsig.sign(DATA, key), line.replace("KEY", public) + "\n", WHO)


@pytest.mark.parametrize(
    "text",
    [
        b"%(line)s# M\xfcnchen, B\xfcro 3\n",
        b"# M\xfcnchen\r\n\r\n   \r\n  %(line)s\r\n",
        "# a\u2028b\x0c c\n%(line)s".encode(),
        b'J\xfcrgen ssh-ed25519 none\n%(who)s nonsense\n%(line)s%(who)s valid-after="x" ssh-ed25519 AAAA\n',
    ],
    ids=["Latin-1", "CRLF", "odd ends of lines", "lines that allow nobody"],
)
def test_allowed_signers_may_look_as_openssh_allows(tmp_path: Path, key: Path, text: bytes) -> None:
    """Whatever an editor or a colleague left there: ssh-keygen finds the signer, and so do we."""
    armored = sshsig.sign(DATA, key)
    line = sshsig.allowed_signers(WHO, key)
    raw = text % {b"line": line.encode(), b"who": WHO.encode()}
    (tmp_path / "s.sig").write_text(armored)
    (tmp_path / "allowed").write_bytes(raw)
    words = ("-I", WHO, "-n", "pveha-evidence", "-s", tmp_path / "s.sig")
    assert ssh_keygen("-Y", "verify", "-f", tmp_path / "allowed", *words, stdin=DATA).returncode == 0
    sshsig.verify(DATA, armored, sshsig.read_allowed(tmp_path / "allowed", "signers"), WHO)


def test_a_byte_order_mark_is_no_part_of_a_signers_name(key: Path) -> None:
    """The first signer of a file that an editor marked so is who they are."""
    text = text_of(b"\xef\xbb\xbf" + sshsig.allowed_signers(WHO, key).encode())
    assert sshsig.signers(DATA, sshsig.sign(DATA, key), text) == [WHO]


@pytest.mark.slow
def test_the_command_that_signs_by_hand_leaves_a_folder_that_verifies(tmp_path: Path) -> None:
    key = make_key(tmp_path / "my id", "-t", "ed25519", "-N", "secret")
    with pytest.raises(EvidenceError) as refused:
        sshsig.sign(DATA, key)
    (tmp_path / "MANIFEST").write_bytes(DATA)
    subprocess.run(["ssh-keygen", "-p", "-P", "secret", "-N", "", "-f", key], check=True)
    subprocess.run(["sh", "-c", str(refused.value).rpartition("with: ")[2]], cwd=tmp_path, check=True)
    sshsig.verify(
        DATA, (tmp_path / "MANIFEST.sig").read_text(), (tmp_path / "allowed_signers").read_text(), "YOUR-ADDRESS"
    )


@pytest.mark.slow
def test_a_key_with_a_passphrase_is_refused(tmp_path: Path) -> None:
    """A key that needs a passphrase is refused, with the command that signs by hand."""
    key = make_key(tmp_path / "id", "-t", "ed25519", "-N", "secret")
    with pytest.raises(EvidenceError, match=r"passphrase.*ssh-keygen -Y sign -n pveha-evidence"):
        sshsig.sign(DATA, key)


@pytest.fixture
def agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """An ssh-agent of this test alone; the path of its socket."""
    with tempfile.TemporaryDirectory(prefix="pveha-") as place:  # a socket's path must be short
        socket = Path(place) / "agent"
        process = subprocess.Popen(["ssh-agent", "-D", "-a", socket], stdout=subprocess.PIPE)
        assert process.stdout is not None
        process.stdout.readline()  # it tells the path when it listens
        monkeypatch.setenv("SSH_AUTH_SOCK", str(socket))
        yield socket
        process.terminate()
        process.communicate()


def add_to_agent(key: Path, passphrase: str) -> None:
    asking = key.with_name("asking")
    asking.write_text(f"#!/bin/sh\necho {passphrase}\n")
    asking.chmod(0o700)
    forced = {**os.environ, "SSH_ASKPASS": str(asking), "SSH_ASKPASS_REQUIRE": "force"}
    subprocess.run(["ssh-add", "-q", key], env=forced, stdin=subprocess.DEVNULL, check=True)


@pytest.mark.slow
def test_an_agent_signs(tmp_path: Path, agent: Path) -> None:
    """With a public key, or a private one behind a passphrase, whose private half it holds; else it is told how."""
    key = make_key(tmp_path / "id", "-t", "ed25519", "-N", "secret")
    public = tmp_path / "public" / "id.pub"
    public.parent.mkdir()
    public.write_bytes(key.with_name("id.pub").read_bytes())
    with pytest.raises(EvidenceError, match=r"it is a public key, and the ssh-agent did not sign with it .*ssh-add"):
        sshsig.sign(DATA, public)
    add_to_agent(key, "secret")
    for path in (public, key):
        armored = sshsig.sign(DATA, path)
        allowed = sshsig.allowed_signers(WHO, path)
        assert openssh_verify(tmp_path, armored, allowed)
        sshsig.verify(DATA, armored, allowed, WHO)


def test_without_an_agent_a_public_key_cannot_sign(key: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The message names what is missing, and what to type."""
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    with pytest.raises(EvidenceError, match=r"SSH_AUTH_SOCK names no ssh-agent .*ssh-add"):
        sshsig.sign(DATA, key.with_name("id.pub"))


def test_an_agent_that_does_not_answer_ends_no_run(tmp_path: Path, key: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """ssh-keygen has a deadline: an agent may wait for a confirmation that nobody gives."""
    monkeypatch.setattr(sshsig, "SECONDS", 0.5)
    with tempfile.TemporaryDirectory(prefix="pveha-") as place, socket.socket(socket.AF_UNIX) as silent:
        silent.bind(f"{place}/agent")
        silent.listen()
        monkeypatch.setenv("SSH_AUTH_SOCK", f"{place}/agent")
        with pytest.raises(EvidenceError, match=r"did not end within 0\.5 s; a token may have waited for a touch"):
            sshsig.sign(DATA, key.with_name("id.pub"))
        monkeypatch.setattr(sshsig, "SECONDS", 60.0)
        assert sshsig.sign(DATA, key)  # a key in a file needs no agent, and asks none


def test_ssh_keygen_gets_no_more_than_it_needs(tmp_path: Path, key: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Neither secrets of the environment nor a way to ask for a passphrase; the agent where it may have to sign."""
    tool = tmp_path / "ssh-keygen"
    script = f"exec > {tmp_path}/told\nenv\n(: < /dev/tty) 2>/dev/null && echo TTY=1\nexit 1\n"
    tool.write_text(f"#!/bin/sh\n{script}")
    tool.chmod(0o700)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    for name in ("SSH_AUTH_SOCK", "SSH_ASKPASS", "DISPLAY", "PVEHA_TOKEN", "TZ"):
        monkeypatch.setenv(name, "x")
    needed = {"PATH", "TZ", "LC_ALL", "SSH_ASKPASS_REQUIRE"}
    for path, more in ((key, set()), (key.with_name("id.pub"), {"SSH_AUTH_SOCK"})):
        with pytest.raises(EvidenceError, match="signing key"):
            sshsig.sign(DATA, path)
        told = {line.partition("=")[0] for line in (tmp_path / "told").read_text().splitlines()}
        assert told - {"PWD", "_", "SHLVL", "OLDPWD"} == needed | more  # the shell adds those


def test_without_ssh_keygen_it_is_named(tmp_path: Path, key: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A missing tool is no bad signature."""
    armored = sshsig.sign(DATA, key)
    allowed = sshsig.allowed_signers(WHO, key)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(EvidenceError, match="install openssh-client") as caught:
        sshsig.verify(DATA, armored, allowed, WHO)
    assert not isinstance(caught.value, BadSignature)


def test_a_user_without_a_name_is_told_what_is_missing(
    tmp_path: Path, key: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """ssh-keygen refuses a number that is in no /etc/passwd, as containers are often run by (seen with OpenSSH 9.2)."""
    tool = tmp_path / "ssh-keygen"
    tool.write_text("#!/bin/sh\necho 'No user exists for uid 12345' >&2\nexit 255\n")
    tool.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/bin")
    with pytest.raises(
        EvidenceError, match=r"No user exists for uid 12345, and it needs one: add a line .* /etc/passwd"
    ):
        sshsig.sign(DATA, key)


def test_a_key_may_look_as_an_editor_left_it(tmp_path: Path, key: Path) -> None:
    """Other line ends, no last one, as in an environment variable, or another key's public half beside it."""
    path = make_key(tmp_path / "id", "-t", "ed25519")  # leaves its own id.pub there
    expected = sshsig.sign(DATA, key)
    raw = key.read_bytes()
    for text in (raw, raw.rstrip(), raw.replace(b"\n", b"\r\n"), b"\n" + raw):
        path.write_bytes(text)
        assert sshsig.sign(DATA, path) == expected


def wire(*parts: bytes) -> bytes:
    return b"".join(len(part).to_bytes(4, "big") + part for part in parts)


def unwire(data: bytes) -> list[bytes]:
    parts = []
    while data:
        end = 4 + int.from_bytes(data[:4], "big")
        parts.append(data[4:end])
        data = data[end:]
    return parts


@pytest.mark.parametrize("kind", ["ed25519", "rsa", "ecdsa-256"])
def test_a_signature_has_one_spelling(tmp_path: Path, kind: str) -> None:
    """What ssh-keygen passes over, a filled reserved field and more zeros before a number, is a change for us."""
    key = make_key(tmp_path / "id", *KINDS[kind])
    armored = sshsig.sign(DATA, key)
    allowed = sshsig.allowed_signers(WHO, key)
    blob = base64.b64decode("".join(armored.splitlines()[1:-1]))
    public, namespace, reserved, hashed, signature = unwire(blob[10:])
    algorithm, value = unwire(signature)
    if kind == "ecdsa-256":
        first, second = unwire(value)
        changed = wire(public, namespace, reserved, hashed, wire(algorithm, wire(b"\0" + first, second)))
    elif kind == "rsa":
        changed = wire(public, namespace, reserved, hashed, wire(algorithm, b"\0" + value))
    else:
        changed = wire(public, namespace, b"x", hashed, signature)
    text = base64.b64encode(blob[:10] + changed).decode()
    lines = [text[n : n + 70] for n in range(0, len(text), 70)]
    tampered = "\n".join(["-----BEGIN SSH SIGNATURE-----", *lines, "-----END SSH SIGNATURE-----", ""])
    if kind != "rsa":
        assert openssh_verify(tmp_path, tampered, allowed)
    with pytest.raises(BadSignature, match="cannot be read"):
        sshsig.verify(DATA, tampered, allowed, WHO)


def test_a_missing_key_is_refused(tmp_path: Path) -> None:
    """A key that cannot be read is refused, and the message names it."""
    with pytest.raises(EvidenceError, match=r"gone: cannot be read \(No such file"):
        sshsig.sign(DATA, tmp_path / "gone")


@pytest.mark.parametrize("mode", [0o640, 0o604, 0o660])
def test_a_key_open_to_others_is_refused(tmp_path: Path, mode: int) -> None:
    """A key that others can read is refused, and the message says chmod 600."""
    key = make_key(tmp_path / "id", "-t", "ed25519")
    key.chmod(mode)
    with pytest.raises(EvidenceError, match="chmod 600"):
        sshsig.sign(DATA, key)


def test_a_file_that_is_no_key_is_refused(tmp_path: Path, key: Path) -> None:
    """A public key, a weak key, a foreign kind of key and plain rubbish are refused before anything is signed."""
    private = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    weak = rsa.generate_private_key(65537, 1024).private_bytes(serialization.Encoding.PEM, *private)
    foreign = ed448.Ed448PrivateKey.generate().private_bytes(serialization.Encoding.PEM, *private)
    cut_off = key.read_bytes()[:80], b"ssh-rsa AAAAB3NzaC1yc2E= x", b"ssh-rsa AAAA"
    for raw in (key.with_name("id.pub").read_bytes(), b"rubbish", b"", weak, foreign, *cut_off):
        path = tmp_path / "id"
        path.write_bytes(raw)
        path.chmod(0o600)
        with pytest.raises(EvidenceError, match="signing key"):
            sshsig.sign(DATA, path)


def test_a_dsa_key_is_refused(tmp_path: Path) -> None:
    parameters = tmp_path / "parameters.pem"
    path = tmp_path / "id.pem"
    subprocess.run(["openssl", "dsaparam", "-out", parameters, "1024"], capture_output=True, check=True)
    subprocess.run(["openssl", "gendsa", "-out", path, parameters], capture_output=True, check=True)
    path.chmod(0o600)
    with pytest.raises(EvidenceError, match="not a key that can sign"):
        sshsig.sign(DATA, path)


def test_a_pem_key_signs(tmp_path: Path) -> None:
    """A key in PKCS8 PEM, as other tools write it, signs as well."""
    for made in (ed25519.Ed25519PrivateKey.generate(), ec.generate_private_key(ec.SECP256R1())):
        path = tmp_path / "id.pem"
        path.write_bytes(
            made.private_bytes(
                serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
            )
        )
        path.chmod(0o600)
        assert openssh_verify(tmp_path, sshsig.sign(DATA, path), sshsig.allowed_signers(WHO, path))


@pytest.mark.parametrize("identity", ["", "two words", "a,b", "*", "x\ny", '"q"', "#x", "!x"])
def test_an_identity_that_means_something_else_is_refused(key: Path, identity: str) -> None:
    """An identity with a space, comma, wildcard or line end cannot become an allowed_signers line."""
    with pytest.raises(EvidenceError, match="signer identity"):
        sshsig.allowed_signers(identity, key)
