"""The warning of a storage that may return too late after a power outage."""

from typing import Any

import pytest

from pytest_pveha.observe.condition import ask
from pytest_pveha.readiness.check import CheckResult
from pytest_pveha.readiness.outage_autostart import late_storage
from tests.support.site_kit import site

PATIENT = {"max_restart": 10, "max_relocate": 1}


@pytest.mark.parametrize(
    ("kind", "guests", "seconds"),
    [
        ("nfs", [{}], 30),
        ("nfs", [PATIENT], 210),
        ("nfs", [PATIENT, {"max_relocate": 0}], 10),
        ("san", [{}], 30),
        ("zfs", [{}], None),
        ("nfs", [{"ha": False}], None),
    ],
)
def test_the_guest_with_the_fewest_starts_limits_how_late_a_storage_may_be(
    kind: str, guests: list[dict[str, Any]], seconds: int | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    played = [{"id": f"vm:{vmid}", "node": "pve1", "storage": "vault", **more} for vmid, more in enumerate(guests, 101)]
    listed = [{"id": guest["id"], "tier": "gold"} for guest in played if guest.get("ha", True)]
    with site(monkeypatch, {"guests": listed}, storages={"vault": {"type": kind}}, guests=played) as observer:
        findings = CheckResult(late_storage, ask(late_storage.ask, observer)).findings
    expected = [] if seconds is None else [("vault", seconds, False)]
    assert [(found.subject, found.fields["seconds"], found.counts) for found in findings] == expected
