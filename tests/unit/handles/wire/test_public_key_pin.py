"""The pin of a BMC's public key, which the nodes give to curl."""

import base64
import hashlib
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.wire.tls import public_key_pin

KEY = ec.generate_private_key(ec.SECP256R1())
NAME = x509.Name.from_rfc4514_string("CN=bmc-pve1")
DAY = datetime(2026, 1, 1, tzinfo=UTC)
SIGNED = x509.CertificateBuilder(NAME, NAME, KEY.public_key(), 1, DAY, DAY).sign(KEY, hashes.SHA256())
CERTIFICATE = SIGNED.public_bytes(Encoding.DER)


@pytest.mark.parametrize("name", [b"\x0c\x08bmc-pve1", b"\x13\x08bmc_pve1"], ids=["strict", "sloppy"])
def test_only_the_key_counts(name: bytes) -> None:
    """A PrintableString may have no underscore, but OpenSSL takes one."""
    key = KEY.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    certificate = CERTIFICATE.replace(b"\x0c\x08bmc-pve1", name)
    assert public_key_pin(certificate) == base64.b64encode(hashlib.sha256(key).digest()).decode()


def test_a_certificate_that_is_cut_off_is_an_error_of_ours() -> None:
    for length in range(len(CERTIFICATE)):
        with pytest.raises(ProtocolError):
            public_key_pin(CERTIFICATE[:length])
