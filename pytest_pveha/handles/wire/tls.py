"""How we know that a server is the site's: by a CA file or by its certificate's fingerprint. One is required."""

import base64
import hashlib
import re
import ssl
from dataclasses import dataclass
from pathlib import Path

from cryptography.hazmat import asn1

from pytest_pveha.base.errors import ProtocolError, UnknownCertificate, UsageError
from pytest_pveha.base.whole_files import read_whole
from pytest_pveha.handles.wire.tcp import Address, Hold

_VERSION_TAG = b"\xa0"


@dataclass(frozen=True, slots=True)
class Trust:
    """Either a CA that signed the certificate, or the certificate's own SHA-256 fingerprint; exactly one of them.

    Args:
        ca_file: PEM file of the CA; the certificate must also be for the host we ask. A PVE cluster's own is
            ``/etc/pve/pve-root-ca.pem``.
        fingerprints: SHA-256, 64 hexadecimal digits with or without colons, as ``pvenode cert info`` and the GUI print
            them; any one may match.
        shown_by: where the peer's owner reads the fingerprint of a renewed certificate.
    """

    ca_file: Path | None = None
    fingerprints: tuple[str, ...] = ()
    shown_by: str = "`pvenode cert info` there"

    def __post_init__(self) -> None:
        if (self.ca_file is None) == (not self.fingerprints):
            raise UsageError("TLS: name either a CA file or SHA-256 fingerprints, and not both")
        object.__setattr__(self, "fingerprints", tuple(_plain(given) for given in self.fingerprints))

    def context(self) -> ssl.SSLContext:
        """Return a client context; ``check`` then looks at its connections."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        if self.ca_file is None:
            # the certificate is still checked: open_tls compares it with the pin before it returns the connection
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
            return context
        # PVE's default CA has no key usage extension (RFC 5280 §4.2.1.3), which Python refuses by default
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        try:
            read_whole(self.ca_file)  # OpenSSL would search a huge file to its end
            context.load_verify_locations(cafile=self.ca_file)
        except (OSError, ssl.SSLError) as error:
            raise UsageError(f"{self.ca_file}: cannot be read as a CA file in PEM: {error}") from None
        return context

    def check(self, who: str, certificate: bytes | None) -> None:
        """Check the certificate (DER) against the pins. With a CA file OpenSSL has already checked it.

        Raises:
            UnknownCertificate: it is another certificate; the message shows both fingerprints.
        """
        if not self.fingerprints:
            return
        shown = hashlib.sha256(certificate or b"").hexdigest()
        if shown not in self.fingerprints:
            raise UnknownCertificate(
                f"certificate of {who} is not the one in the inventory: it shows SHA-256 {with_colons(shown)}, the "
                f"inventory has {' or '.join(with_colons(pin) for pin in self.fingerprints)}. Nothing was sent to it. "
                f"If the certificate was renewed, compare with {self.shown_by}, then change the inventory."
            )


def open_tls(address: Address, trust: Trust, context: ssl.SSLContext, hold: Hold) -> ssl.SSLSocket:
    """Return a TLS connection to a server that we trust. Nothing has been sent over it.

    Raises:
        OSError: no server there, or gone during the handshake.
        UnknownCertificate: the certificate is not the one in the inventory.
        ProtocolError: the port speaks no TLS that we accept.
    """
    who = f"{address.host}:{address.port}"
    plain = address.connect(hold)
    try:
        tls = address.transport.secure(plain, context, address.host)
    except BaseException:
        plain.close()
        raise
    try:
        hold.take(tls)
        tls.do_handshake()
        trust.check(who, tls.getpeercert(binary_form=True))
    except BaseException as error:
        tls.close()
        failure = _handshake_error(who, error)
        if failure is None:
            raise
    else:
        return tls
    raise failure


def _handshake_error(who: str, error: BaseException) -> UnknownCertificate | ProtocolError | OSError | None:
    """Translate an error of ssl into the one to raise; None for any other error."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return UnknownCertificate(
            f"certificate of {who} is not the one in the inventory: {error.verify_message}. Nothing was sent to it. "
            f"Check the inventory's CA file, or pin the certificate's SHA-256 fingerprint."
        )
    if isinstance(error, ssl.SSLError):
        if isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError | ssl.SSLSyscallError):
            return ConnectionResetError(f"{who} hung up during the TLS handshake")
        return ProtocolError(f"{who} speaks no TLS that we accept: {error.reason or error}")
    return None


def public_key_pin(certificate: bytes) -> str:
    """Return the SHA-256 of a certificate's public key in base64, as curl(1) pins it (RFC 7469 §2.4).

    It reads no other field, because BMCs have certificates that OpenSSL accepts and stricter parsers don't.

    Raises:
        ProtocolError: the certificate isn't in DER.
    """
    try:
        # RFC 5280 §4.1: an optional version, then serial number, algorithm, issuer, validity, subject and key
        signed_part = asn1.encode_der(asn1.decode_der(list[asn1.TLV], certificate)[0])
        fields = [field for field in asn1.decode_der(list[asn1.TLV], signed_part) if field.tag_bytes != _VERSION_TAG]
        key = asn1.encode_der(fields[5])
    except ValueError, IndexError:
        raise ProtocolError("the public key in its certificate can't be read; give it a new certificate") from None
    return base64.b64encode(hashlib.sha256(key).digest()).decode()


def _plain(fingerprint: str) -> str:
    digits = fingerprint.strip().replace(":", "").lower()
    if not re.fullmatch("[0-9a-f]{64}", digits):
        raise UsageError(f"TLS: {fingerprint!r} is no SHA-256 fingerprint (64 hexadecimal digits, colons allowed)")
    return digits


def with_colons(digits: str) -> str:
    """Return a fingerprint as ``pvenode cert info`` prints it."""
    return ":".join(digits[i : i + 2] for i in range(0, len(digits), 2)).upper()


__all__ = ["Trust", "open_tls"]


def trusting_anybody() -> ssl.SSLContext:
    """Return a client context that accepts any certificate. Never send a secret over its connections."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
