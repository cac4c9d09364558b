"""A destructive run on a site described as real, with one thing wrong: one clear line, and nothing is broken."""

import os
import tempfile
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from pytest_pveha.handles.sim_client.process import Embedded
from tests.support import real_style
from tests.support.closed_ports import closed_endpoints
from tests.support.warm_start import run_pytest

Described = dict[str, Any]
ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
def site() -> Iterator[Embedded]:
    """One running site for all of them: nothing is to happen to it."""
    with tempfile.TemporaryDirectory(prefix="pv") as name, pytest.MonkeyPatch.context() as patched:
        patched.setenv("PVEHA_RUNTIME", name)
        with real_style.paced_site(Path(name)) as running:
            yield running


def other_key() -> str:
    """A host key that no node has."""
    public = Ed25519PrivateKey.generate().public_key()
    return public.public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH).decode()


def wrong_token(described: Described, place: Path) -> None:
    (place / "secret").write_text("0" * 32)
    (place / "secret").chmod(0o600)
    described["cluster"]["api"]["token_secret"] = f"file:{place / 'secret'}"


def nobody_there(described: Described, place: Path) -> None:
    described["cluster"]["api"]["endpoints"] = closed_endpoints()


def changed_host_key(described: Described, place: Path) -> None:
    described["nodes"]["pve2"]["ssh"]["host_key"] = other_key()


def wrong_bmc_password(described: Described, place: Path) -> None:
    (place / "secret").write_text("wrong")
    (place / "secret").chmod(0o600)
    for node in described["nodes"].values():
        node["bmc"]["password"] = f"file:{place / 'secret'}"


def no_bmc(described: Described, place: Path) -> None:
    """The node would be isolated, and the consent grants only power cuts."""
    for node in described["nodes"].values():
        del node["bmc"]


def endpoints_exchanged(described: Described, place: Path) -> None:
    described["cluster"]["api"]["endpoints"].reverse()


def ssh_exchanged(described: Described, place: Path) -> None:
    nodes = described["nodes"]
    nodes["pve1"]["ssh"], nodes["pve2"]["ssh"] = nodes["pve2"]["ssh"], nodes["pve1"]["ssh"]


def one_bmc_by_two_names(described: Described, place: Path) -> None:
    nodes = described["nodes"]
    nodes["pve2"]["bmc"] = {**nodes["pve1"]["bmc"], "address": "localhost"}


def other_certificate(described: Described, place: Path) -> None:
    api = described["cluster"]["api"]
    del api["ca_file"]
    api["fingerprints"] = dict.fromkeys(api["endpoints"], ":".join(["AB"] * 32))


def expired(described: Described, place: Path) -> None:
    day = datetime.now(UTC) - timedelta(days=1)
    described["consent"]["not_before"] = (day - timedelta(days=1)).isoformat()
    described["consent"]["not_after"] = day.isoformat()


def other_nodes(described: Described, place: Path) -> None:
    described["consent"]["node_digest"] = "sha256:" + "0" * 64


def no_consent(described: Described, place: Path) -> None:
    del described["consent"]


def unlisted_guest(described: Described, place: Path) -> None:
    described["guests"] = [guest for guest in described["guests"] if guest["id"] not in ("vm:102", "vm:104", "vm:106")]


@pytest.mark.parametrize(
    ("spoil", "code", "words"),
    [
        (wrong_token, 6, "token"),
        (nobody_there, 6, "no API endpoint answered"),
        (changed_host_key, 6, "host key"),
        (wrong_bmc_password, 6, "password"),
        (no_bmc, 6, "faults: network"),
        (endpoints_exchanged, 6, "another node answers"),
        (ssh_exchanged, 6, "is a machine that calls itself pve"),
        (one_bmc_by_two_names, 6, "one and the same BMC, by two names"),
        (other_certificate, 6, "is not the one in the inventory"),
        (expired, 6, "it expired"),
        (other_nodes, 6, "node_digest"),
        (no_consent, 6, "consent"),
        (unlisted_guest, 6, "vm:102 on pve1 would go down"),
    ],
    ids=lambda value: getattr(value, "__name__", None),
)
@pytest.mark.slow
def test_nothing_is_broken(
    site: Embedded, tmp_path: Path, spoil: Callable[[Described, Path], None], code: int, words: str
) -> None:
    """The message names what is wrong, there is no traceback, and no fault was injected."""
    described = real_style.describe(site)
    spoil(described, tmp_path)
    inventory = real_style.write(described, tmp_path / "real.yml")
    done = run_pytest(
        [
            "-p", "pytest_pveha.plugin", "-p", "no:cacheprovider",
            "-c", str(ROOT / "pyproject.toml"), f"--pveha-inventory={inventory}", f"--pveha-reports={tmp_path / 'r'}",
            "-m", "destructive", "--pveha-scope=one-per-role", "-k", "other-1",
            str(ROOT / "suites" / "nodes" / "test_power_loss.py"),
        ],
        cwd=tmp_path,
        env={
            **os.environ,
            "PYTHONPATH": str(ROOT),
            "PVEHA_STATE": str(tmp_path / "state"),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
            "COLUMNS": "400",
        },
    )  # fmt: skip
    output = done.output
    assert done.returncode == code, output
    assert words in output
    assert "Traceback" not in output
    assert "accepted" not in output.lower().replace("not accepted", "")
    journals = list((tmp_path / "r").rglob("journal.jsonl"))
    assert not any('"fault.inject"' in journal.read_text() for journal in journals)
    assert '"command": "off"' not in (site.runtime / "truth.jsonl").read_text()
