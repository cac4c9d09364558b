"""A timestamp authority (RFC 3161) on 127.0.0.1 that signs with ``openssl ts``."""

import itertools
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

CONFIGURATION = """\
[tsa]
default_tsa = authority
[authority]
serial = {place}/serial
crypto_device = builtin
signer_cert = {place}/signer.pem
signer_key = {place}/signer.key
certs = {place}/root.pem
signer_digest = sha256
default_policy = 1.2.3.4.1
digests = {digests}
tsa_name = yes
ess_cert_id_alg = sha256
"""
DAY = timedelta(days=1)
Key = ec.EllipticCurvePrivateKey


def certificate(name: str, issuer: str, key: Key, signed_by: Key, until: datetime) -> bytes:
    """A certificate in PEM: a root if it is its own issuer, otherwise one for timestamps alone."""
    root = name == issuer
    names = [x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, each)]) for each in (name, issuer)]
    made = (
        x509.CertificateBuilder(*reversed(names), key.public_key(), x509.random_serial_number(), until - 9 * DAY, until)
        .add_extension(x509.BasicConstraints(ca=root, path_length=None), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signed_by.public_key()), critical=False)
    )
    if not root:
        made = made.add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.TIME_STAMPING]), critical=True)
    return made.sign(signed_by, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


@dataclass
class Authority:
    """Signs timestamps with a certificate that is valid until ``until``."""

    place: Path
    until: datetime = field(default_factory=lambda: datetime.now(UTC) + DAY)
    digests: str = "sha256"
    numbers: Iterator[int] = field(default_factory=itertools.count)

    def __post_init__(self) -> None:
        self.place.mkdir(parents=True)
        root, signer = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
        later = datetime.now(UTC) + DAY
        self.root.write_bytes(certificate("Root of the tests", "Root of the tests", root, root, later))
        (self.place / "signer.pem").write_bytes(
            certificate("Clock of the tests", "Root of the tests", signer, root, self.until)
        )
        (self.place / "signer.key").write_bytes(
            signer.private_bytes(
                serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
            )
        )
        (self.place / "serial").write_text("01\n")
        (self.place / "openssl.cnf").write_text(CONFIGURATION.format(place=self.place, digests=self.digests))

    @property
    def root(self) -> Path:
        """The certificate that everybody knows."""
        return self.place / "root.pem"

    def reply(self, query: bytes) -> bytes:
        """The answer to that request."""
        number = next(self.numbers)
        asked = self.place / f"{number}.tsq"
        answer = self.place / f"{number}.tsr"
        asked.write_bytes(query)
        command = [
            "openssl",
            "ts",
            "-reply",
            "-config",
            self.place / "openssl.cnf",
            "-queryfile",
            asked,
            "-out",
            answer,
        ]
        subprocess.run(command, check=True, capture_output=True)
        return answer.read_bytes()


@contextmanager
def serving(reply: Callable[[bytes], bytes], status: int = 200) -> Iterator[str]:
    """The address on this machine that answers each POST with what ``reply`` makes of it."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            assert self.headers["Content-Type"] == "application/timestamp-query"
            content = reply(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(status)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def log_message(self, format: str, *args: object) -> None:
            del format, args

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = Thread(target=server.serve_forever, args=(0.02,))
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}/tsa"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()
