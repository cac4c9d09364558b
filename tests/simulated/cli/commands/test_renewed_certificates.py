"""Proxmox VE renews a node's certificate, on a simulated site that is reached like a real one."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.handles.wire.first_contact import certificate
from pytest_pveha.inventory import load
from pytest_pveha.inventory.cluster import Api
from pytest_pveha.inventory.values import host_port
from pytest_pveha.logbook.journal import Journal
from pytest_pveha.logbook.open_runs import open_runs
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.snapshot import take
from pytest_pveha.run.read_only import visited
from tests.simulated.cli.commands.cli_kit import Done, Shell
from tests.simulated.cli.commands.test_init import INSIDE, Somebody, undescribed
from tests.support.real_style import describe, write

pytestmark = pytest.mark.slow

NODES = ("pve1", "pve2", "pve3")
RENEWALS = """import json
from pathlib import Path
from pytest_pveha.sim.defects import defect

@defect("the nodes have the certificates that a file names")
def renewals(site):
    kinds = Path(__file__).with_name("certificates.json")
    site.replace("api_certificate", lambda own, node: json.loads(kinds.read_text()).get(node.name, own))
"""
SITE = {
    "site": {"name": "office"},
    "cluster": {"name": "office"},
    "nodes": {name: {"room": "a"} for name in NODES},
    "guests": [{"id": "vm:101", "name": "web", "tier": "gold", "preferred_node": "pve1"}],
    "objectives": {"tiers": {"gold": {"rto": "6 min"}}},
    "simulator": {"defects": ["./renewals.py"]},
}


@pytest.fixture(scope="module")
def office(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Somebody]:
    place = tmp_path_factory.mktemp("office")
    (place / "renewals.py").write_text(RENEWALS)
    (place / "certificates.json").write_text("{}")
    with undescribed(place, json.dumps(SITE)) as site:
        yield site


def show(office: Somebody, **kinds: str) -> None:
    (office.shell.place / "certificates.json").write_text(json.dumps(kinds))


def init(office: Somebody, folder: Path, **environment: str) -> tuple[Done, Api]:
    """Describe the site after the user has confirmed the first node's fingerprint."""
    runtime = office.site.runtime
    clock = LiveClock()
    assert office.site.inventory.model.cluster.api is not None
    endpoints = office.site.inventory.model.cluster.api.endpoints
    names = "".join(f"{node}.example.org:8006 {at}\n" for node, at in zip(NODES, endpoints, strict=True))
    (folder / "forwards").write_text((runtime / "forwards").read_text() + names)
    done = Shell(folder, office.shell.environment | environment).pveha(
        *("init", INSIDE, "--no-questions", "--forwards", folder / "forwards", "--token-file", runtime / "token"),
        *("--ssh-key", runtime / "id_ed25519", "--known-hosts", runtime / "known_hosts"),
        *("--fingerprint", certificate(*host_port(endpoints[0], 0), clock, clock.deadline(10))),
    )
    assert done.code == 0, done.out + done.err
    api = load(folder / "office.yml").model.cluster.api
    assert api is not None
    return done, api


def test_init_trusts_the_clusters_ca_which_survives_a_renewal(office: Somebody, tmp_path: Path) -> None:
    show(office)
    _, api = init(office, tmp_path)
    assert (str(api.ca_file), api.fingerprints) == ("office.ca.pem", {})
    assert (tmp_path / "office.ca.pem").read_bytes() == (office.site.runtime / "ca.pem").read_bytes()
    show(office, **dict.fromkeys(NODES, "renewed"))
    again = office.shell.pveha("init", "--update", tmp_path / "office.yml")
    assert again.code == 0, again.out + again.err


@pytest.mark.parametrize("nodes", [NODES, NODES[:1]])
def test_init_trusts_the_public_cas_for_acme(office: Somebody, tmp_path: Path, nodes: tuple[str, ...]) -> None:
    show(office, **dict.fromkeys(nodes, "acme"))
    public = str(office.site.runtime / "acme-ca.pem")
    _, api = init(office, tmp_path, SSL_CERT_FILE=public)
    assert (str(api.ca_file), api.fingerprints) == (public if nodes == NODES else "office.ca.pem", {})


def test_init_pins_what_no_ca_verifies_and_says_so(office: Somebody, tmp_path: Path) -> None:
    show(office, pve2="acme")
    done, api = init(office, tmp_path, SSL_CERT_FILE=str(office.site.runtime / "ca.pem"))
    assert (api.ca_file, len(api.fingerprints), list(tmp_path.glob("*.pem"))) == (None, 3, [])
    assert "warning: the inventory pins" in done.out
    show(office, pve1="renewed", pve2="acme")
    assert office.shell.pveha("init", "--update", tmp_path / "office.yml", "--write").code == 0
    renewed = load(tmp_path / "office.yml").model.cluster.api
    assert renewed is not None
    assert [renewed.fingerprints[at] == api.fingerprints[at] for at in api.endpoints] == [False, True, True]


def test_one_renewed_certificate_only_warns(office: Somebody, tmp_path: Path) -> None:
    show(office)
    inventory = write(describe(office.site, pinned=True), tmp_path / "real.yml")
    with visited(load(inventory)) as site, Journal(tmp_path / "journal.jsonl", site.clock) as journal:
        journal.write("snapshot", {"as": "found", "site": take(Observer(site, lambda kind, data: None)).to_json()})
    open_runs(load(inventory).key, office.shell.environment).add(tmp_path)
    show(office, pve1="renewed")
    commands = [("heal",), ("check",), ("run", "-m", "readiness", "-k", "site_is_ready", "--pveha-fail-on=renewal")]
    for (name, *words), code in zip(commands, (0, 0, 10), strict=True):
        done = office.shell.pveha(name, inventory, *words)
        assert done.code == code, done.out + done.err
        assert "is not the one in the inventory" in " ".join(done.out.split()), done.out
    show(office, **dict.fromkeys(NODES, "renewed"))
    assert office.shell.pveha("check", inventory).code not in (0, 10)
