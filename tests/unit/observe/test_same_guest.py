"""Whether a guest is the one that it was, by its marks."""

from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any, cast

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from pytest_pveha.base.clock import SECOND, LiveClock
from pytest_pveha.base.errors import Unreachable
from pytest_pveha.handles.guests.application import Page
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.wire.web_page import WebPage
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.same_guest import Marks, compare, issued_to, read_marks, texts_of, unobserved
from tests.support.fake_site import ManualClock, fake_observer

URL = "http://shop/"
SHOP = "<html><head><title>Shop</title></head><body><h1>Shoes</h1><p>{}</p></body></html>"


class Shown:
    """A page whose server gives these answers, the last one again and again."""

    url = URL
    expect = 200
    contains = ""
    timeout = None
    __str__ = Page.__str__

    def __init__(self, *answers: str | Exception, certificate: bytes = b"") -> None:
        self._answers = list(answers)
        self._certificate = certificate

    def get(self, *_: Any) -> WebPage:
        """The next answer."""
        answer = self._answers.pop(0) if len(self._answers) > 1 else self._answers[0]
        if isinstance(answer, Exception):
            raise answer
        return WebPage(200, answer.encode(), self._certificate)


def guest(*answers: str | Exception, certificate: bytes = b"") -> Guest:
    """A guest without an agent and with that page, whose server has that certificate."""
    return Guest("vm:101", "gold", None, (), pages=(cast("Page", Shown(*answers, certificate=certificate)),))


def observer(one: Guest) -> Observer:
    return fake_observer(clock=ManualClock(utc=LiveClock().now().utc / SECOND), guests=[one], cluster=dict(guests={}))


def found(one: Guest, before: Marks) -> list[str]:
    """The codes of what differs on node n1."""
    return [finding.code for finding in compare(observer(one), one, "n1", before)]


OTHER = ["guest-shows-other-page"]
CERTIFICATE = ["guest-has-other-certificate"]


def test_bare_tags_are_no_mark() -> None:
    """Every page has them. Scripts and styles identify an application that has no text of its own."""
    assert texts_of("<!DOCTYPE html><html>\n<body><h1>Shoes</h1><br/></body></html>") == {"Shoes"}
    assert texts_of('<body><script src="/a.js"></script></body>') == {'<script src="/a.js">'}


def marks() -> Marks:
    """The marks of a shop whose page has a text that changes."""
    one = guest(*(SHOP.format(number) for number in range(3)))
    return read_marks(observer(one), [one])["vm:101"]


def test_only_what_stays_the_same_is_a_mark() -> None:
    """A counter, a date or a token differs with each look."""
    assert marks().pages == {URL: frozenset({"Shop", "Shoes"})}


@pytest.mark.parametrize(
    ("answer", "codes"),
    [
        (SHOP.format("new"), []),
        (SHOP.format("new").replace("Shoes", "Boots"), []),  # one of two texts has changed
        ("<html><title>Welcome to nginx!</title></html>", OTHER),
        (SHOP.format("new").replace("Shoes", "Error establishing a database connection"), OTHER),
        (SHOP.format("Blog: it works"), []),  # no text is missing
        (Unreachable("refused"), ["guest-not-identified"]),
    ],
)
def test_a_restarted_guest_is_compared(answer: str | Exception, codes: list[str]) -> None:
    """A page that doesn't respond is not a different one."""
    one = guest(answer)
    assert found(one, marks()) == codes


def listing(*numbers: int) -> Guest:
    """A guest whose page has a frame of six texts, and these articles."""
    texts = [*(f"menu {number}" for number in range(6)), *(f"article {number}" for number in numbers)]
    return guest("".join(f"<li>{text}</li>" for text in texts))


def test_a_frame_without_its_content_is_another_page() -> None:
    """The shop came back with an empty database."""
    full = listing(*range(6))
    empty = listing()
    (other,) = compare(observer(empty), empty, "n1", read_marks(observer(full), [full])["vm:101"])
    assert ([other.code], other.level, other.fields["page"]) == (OTHER, "warning", URL)


def test_what_was_not_observed_is_listed() -> None:
    """It changes no verdict."""
    one = guest(Unreachable("refused"))
    before = read_marks(observer(one), [one])["vm:101"]
    assert found(one, before) == []
    assert "its page" in unobserved(one, before)
    assert "its page" not in unobserved(one, marks())


@cache
def certificate(
    *names: str, subject: str = "shop", organisation: str = "Let's Encrypt", issuer: str = "R10", days_old: int = 0
) -> bytes:
    """A certificate for these names, in DER. Each has a key of its own."""
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.now(UTC) - timedelta(days=days_old)
    by = [x509.NameAttribute(NameOID.COMMON_NAME, issuer)]
    by += [x509.NameAttribute(NameOID.ORGANIZATION_NAME, organisation)] * bool(organisation)
    builder = (
        x509.CertificateBuilder()
        .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, subject)]))
        .issuer_name(x509.Name(by))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now)
        .not_valid_after(now + timedelta(days=90))
    )
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name) for name in names]), False)
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.DER)


OURS = ("shop.example", "www.shop.example")


@pytest.mark.parametrize(
    ("now", "codes"),
    [
        (certificate(*OURS), []),
        (certificate(*reversed(OURS), issuer="R11"), []),  # renewed: another key, issued by the next intermediate
        (certificate("blog.example"), CERTIFICATE),
        (certificate(*OURS, organisation="", issuer="snakeoil"), CERTIFICATE),
        (certificate(*OURS, days_old=91), CERTIFICATE),
        (b"", CERTIFICATE),
        (b"no certificate", CERTIFICATE),
    ],
    ids=["same", "renewed", "other names", "self-signed", "expired", "none", "unreadable"],
)
def test_a_restarted_server_has_its_certificate(now: bytes, codes: list[str]) -> None:
    """For the same names and from the same organisation. A restored or default server may show the right page."""
    page = SHOP.format("new")
    one = guest(page, certificate=certificate(*OURS))
    before = read_marks(observer(one), [one])["vm:101"]
    assert before.certificates == {URL: "shop.example, www.shop.example, issued by O=Let's Encrypt"}
    again = guest(page, certificate=now)
    assert found(again, before) == codes


def test_a_certificate_without_other_names_is_known_by_its_subject() -> None:
    """Old ones have no subjectAltName, and private authorities often no organisation."""
    assert issued_to(certificate(subject="shop")) == "CN=shop, issued by O=Let's Encrypt"
    assert issued_to(certificate(organisation="", issuer="our CA")) == "CN=shop, issued by CN=our CA"


def test_a_page_that_had_no_certificate_needs_none() -> None:
    """Whoever adds TLS meanwhile harms nobody."""
    again = guest(SHOP.format("new"), certificate=certificate(*OURS))
    assert found(again, marks()) == []


def test_a_reason_leaves_out_the_query_of_a_page(monkeypatch: pytest.MonkeyPatch) -> None:
    """It may hold a token, and auditors read the reason."""
    monkeypatch.setattr(Shown, "url", f"{URL}?token=hunter2")
    before = marks()
    now = guest("<h1>Hats</h1>")
    (other,) = compare(observer(now), now, "pve1", before)
    assert (URL in other.text, "hunter2" in str(other.to_json())) == (True, False)
