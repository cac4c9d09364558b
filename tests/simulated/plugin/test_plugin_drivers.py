"""A driver and a readiness check of an installed package, in a run on a simulated site: the example of the how-to."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from tests.simulated.plugin.plugin_kit import ROOT, SITE, Bench

EXTENSION = ROOT / "tests" / "simulated" / "extension"

SUITE = '''
@pytest.mark.destructive(blast="one node", expected="5 min", breaks=["mains-cut"])
def test_mains(nodes, guests, faults, run):
    """pve1 loses its mains for a minute."""
    run.watch(guests)
    with faults.mains_cut(nodes["pve1"]):
        run.hold("1 min")
    run.claim(violations(audits.CLUSTER), none=True)
'''


def install(bench: Bench) -> None:
    """Make the example package importable, with its entry points, as pip would."""
    info = bench.root / "dist" / "acme_pveha-1.0.dist-info"
    info.mkdir()
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: acme-pveha\nVersion: 1.0\n")
    (info / "entry_points.txt").write_text("[pytest_pveha]\npdu = acme_pdu\nchecks = acme_checks\n")
    bench.env["PYTHONPATH"] += f"{os.pathsep}{EXTENSION}"


@contextmanager
def acme_pdu(bench: Bench) -> Iterator[tuple[int, list[str]]]:
    """Play the PDU on this machine: its outlets are those of the simulated site. Yields its port and what it did."""
    requests: list[str] = []

    class Page(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.answer("status")

        def do_PUT(self) -> None:
            self.answer(self.rfile.read(int(self.headers["Content-Length"])).decode())

        def answer(self, verb: str) -> None:
            node = self.path.removeprefix("/outlets/")
            requests.append(f"{node} {verb}")
            (site,) = bench.sites
            command = [sys.executable, "-m", "pytest_pveha.sim.pdu", str(site.parent / "baton"), node, verb]
            state = subprocess.run(command, cwd=ROOT, capture_output=True, check=True, timeout=60).stdout
            self.send_response(200 if self.headers["Authorization"].startswith("Basic ") else 401)
            self.send_header("Content-Length", str(len(state)))
            self.end_headers()
            self.wfile.write(state)

        def log_message(self, format: str, *args: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Page) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_port, requests
        finally:
            server.shutdown()


def with_acme_pdu(bench: Bench, port: int, address: str = "127.0.0.1") -> Path:
    """The inventory of a site whose pve1 hangs on an Acme PDU; the simulated nodes reach it by another address."""
    login = r"""sed -n 's/^user = "\(.*\)"$/\1/p' "$PVEHA_RUNTIME"/pveha-*/bench-*/pdu-curl"""
    bench.file("login.sh", f"{login}\n")
    block = (
        f"{{driver: acme, address: {address}, port: {port}, outlet: pve1, login: 'cmd:sh login.sh', "
        "address_for_nodes: pdu.pveha.invalid}"
    )
    text = SITE.replace("pve1: {room: a}", f"pve1: {{room: a, pdu: {block}}}").replace(
        "{seed: 1,", "{seed: 1, pdus: true,"
    )
    return bench.file("sim.yml", text)


@pytest.mark.slow
def test_a_driver_and_a_check_of_a_package(bench: Bench) -> None:
    """The package's PDU takes a node's mains away and gives them back, and the gate asks the package's check."""
    install(bench)
    with acme_pdu(bench) as (port, requests):
        with_acme_pdu(bench, port)
        bench.suite(SUITE)
        result = bench.pytest("--inventory", "sim.yml")
    assert result.code == 0, result.text
    assert [request for request in requests if "status" not in request][:2] == ["pve1 off", "pve1 on"]
    entries = [json.loads(line) for line in (result.folder / "journal.jsonl").read_text().splitlines()]
    (gate,) = [entry["data"] for entry in entries if entry["kind"] == "gate"]
    assert [(check["answer"], check["saw"]) for check in gate["checks"] if check["id"] == "outlets"] == [
        ("yes", "on: pve1, pve2, pve3")
    ]
    (armed,) = [entry["data"] for entry in entries if entry["kind"] == "fault.arm"]
    assert armed["nodes"] == ["pve2", "pve3"]  # they can switch the outlet on before it is switched off


def test_a_driver_whose_package_is_missing(bench: Bench) -> None:
    """The message names the drivers that are known, and says that a package may be missing."""
    with_acme_pdu(bench, 80)
    bench.suite(SUITE)
    result = bench.pytest("--inventory", "sim.yml")
    assert result.code == 4
    assert (
        'nodes.pve1.pdu.driver: "acme" is not known; expected command; if a package of yours has it, install that '
        "package here" in " ".join(result.text.split())
    )


@pytest.mark.slow
def test_a_simulated_site_switches_nothing_real(bench: Bench) -> None:
    """A package's driver reaches no other machine while the site is simulated."""
    install(bench)
    with_acme_pdu(bench, 80, address="192.0.2.7")
    bench.suite(SUITE)
    result = bench.pytest("--inventory", "sim.yml")
    assert result.code == 4
    assert "nodes.pve1.pdu.address: the cluster is simulated" in result.text


def test_the_page_shows_the_example() -> None:
    """The code in the how-to is the code that is tested here."""
    page = (ROOT / "contributing" / "plugins.md").read_text(encoding="utf-8")
    for name in ("acme_pdu.py", "acme_checks.py"):
        assert f"```python\n{(EXTENSION / name).read_text(encoding='utf-8')}```\n" in page
