"""Debian's Prometheus and Alertmanager watch a real corosync, and a run reads their alerts."""

import json
import os
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from urllib.error import URLError
from urllib.request import Request, urlopen

import pytest
from clusters import CLOCK, Cluster, eventually
from lab import Lab, needs
from small_site import SmallSite, tidy

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.wire.alertmanager import Alertmanager

pytestmark = [
    pytest.mark.daemons,
    needs(
        "corosync", "sshd", "ssh-keygen", "qemu-system-x86_64", "prometheus", "prometheus-alertmanager",
        "prometheus-node-exporter",
    ),
]  # fmt: skip

MONITOR = "10.77.0.60"
URL = f"http://{MONITOR}:9093"
RECORDED = Path(__file__).parent / "recorded" / "alertmanager-0.25.0.json"
"""A reply for tests without daemons. ``RECORD=1`` writes it again."""

EXPORTER = """
mkdir -p /run/metrics; cd /run/metrics
while sleep 0.5; do
  corosync-cfgtool -s | awk '/^LINK ID/ {n = $3; down[n] = 0} /disconnected/ {down[n]++}
    END {for (n in down) print "corosync_peers_missing{link=\\"" n "\\"}", down[n]}' > new
  mv new corosync.prom
done
"""
RULES = [
    {"alert": "CorosyncLinkDown", "expr": 'corosync_peers_missing{link="1"} > 0'},  # nobody thought of link 0
    {"alert": "CorosyncRingsUnequal", "expr": "up"},  # always open, so it must not count
    {"alert": "Watchdog", "expr": "vector(1)"},
]
SUITE = '''
import pytest

from pytest_pveha.judge import quorum_losses
from pytest_pveha.observe import quorum


@pytest.mark.destructive(blast="nothing", expected="1 min", breaks=("link-loss",))
@pytest.mark.needs(proxmox=False)
def test_each_link(nodes, faults, run):
    """Each link is lost in turn."""
    run.witness(nodes)
    with faults.link_loss(nodes.only(nodes["pve2"]), 0):
        run.hold_broken("6 s")
    run.expect(quorum.link_up(nodes, 0), within="1 min")
    with faults.link_loss(nodes.only(nodes["pve2"]), 1):
        run.hold_broken("5 s")
    run.expect(quorum.link_up(nodes, 1), within="1 min")
    run.claim(quorum_losses(nodes), none=True)
'''


def ask(path: str, body: object = None) -> Any:
    """Return the reply of Alertmanager's API; None while it starts."""
    data = None if body is None else json.dumps(body).encode()
    try:
        with urlopen(Request(f"{URL}/api/v2/{path}", data, {"Content-Type": "application/json"}), timeout=10) as reply:
            return json.load(reply)
    except URLError:
        return None


@pytest.fixture(scope="module")
def monitor(lab: Lab) -> Iterator[None]:
    """Prometheus and Alertmanager on a machine of their own. They start while the cluster does."""
    machine = lab.machine("monitor", {"mgmt": f"{MONITOR}/24"})
    job = {"job_name": "node", "static_configs": [{"targets": ["10.77.0.2:9100"]}]}
    files = {
        "rules": {"groups": [{"name": "cluster", "rules": RULES}]},
        "alertmanager": {"route": {"receiver": "pager"}, "receivers": [{"name": "pager"}]},
        "prometheus": {
            "global": {"scrape_interval": "500ms", "evaluation_interval": "500ms"},
            "rule_files": ["/srv/rules.yml"],
            "scrape_configs": [job],
            "alerting": {"alertmanagers": [{"static_configs": [{"targets": [f"{MONITOR}:9093"]}]}]},
        },
    }
    for name, content in files.items():
        machine.path(f"/srv/{name}.yml").write_text(json.dumps(content))
    machine.start()
    machine.daemon(
        "prometheus-alertmanager", "--config.file=/srv/alertmanager.yml", "--storage.path=/run/alertmanager",
        "--cluster.listen-address=",
    )  # fmt: skip
    machine.daemon(
        "prometheus", "--config.file=/srv/prometheus.yml", "--storage.tsdb.path=/run/prometheus",
        "--rules.alert.resend-delay=1s", f"--web.external-url=http://{MONITOR}:9090",
    )  # fmt: skip
    yield
    machine.cut_power()


@pytest.fixture
def watched(monitor: None, trio: Cluster, tmp_path: Path) -> Iterator[SmallSite]:
    """Three nodes, of which pve2 exports its links. The alert about them is silenced."""
    site = SmallSite(trio, tmp_path)
    node = trio.machines["pve2"]
    node.daemon("sh", "-c", f"echo $$ > /run/links.pid; {EXPORTER}")
    exporter = "--collector.disable-defaults --collector.textfile --collector.textfile.directory=/run/metrics"
    node.daemon("sh", "-c", f"echo $$ > /run/exporter.pid; exec prometheus-node-exporter {exporter}")
    eventually(lambda: len(ask("alerts") or ()) == 2, what="the two permanent alerts are open")
    now = datetime.now(UTC)
    silence = {
        "matchers": [{"name": "alertname", "value": "CorosyncLinkDown", "isRegex": False}],
        "startsAt": now.isoformat(),
        "endsAt": (now + timedelta(hours=1)).isoformat(),
        "createdBy": "the laboratory",
        "comment": "HA test",
    }
    assert ask("silences", silence)
    yield site
    node.run("sh", "-c", "kill $(cat /run/links.pid /run/exporter.pid)")
    site.close()


def test_a_fault_with_a_rule_is_accepted_and_one_without_is_reported(watched: SmallSite, tmp_path: Path) -> None:
    """The alert's bounds contain Prometheus's own time, and the site's command gets the verdict."""
    suite = tmp_path / "test_links.py"
    told = tmp_path / "told"
    suite.write_text(SUITE)
    notify = ["sh", "-c", '{ echo "$PVEHA_VERDICT $PVEHA_EXIT_CODE"; ls "$PVEHA_RUN_FOLDER"; cat; } > "$0"', str(told)]
    inventory = watched.inventory(
        site={"name": "small", "notify": notify, "notify_verdict": True},
        alerts={"alertmanager": {"url": URL, "receiver": "pager"}, "every": "500 ms"},
        objectives={"tiers": {"gold": {"rto": "5 min"}}, "alert_within": "6 s"},
    )
    replies: list[Any] = []
    ended = False

    def keep_reply() -> None:
        while not ended and not (replies and len(replies[-1]) == 3):
            replies.append(ask("alerts") or ())
            CLOCK.sleep(0.5)

    other_client = CLOCK.spawn("other client", keep_reply)
    said = watched.play(inventory, str(suite), more=("-m", "destructive", "-o", "testpaths="))
    ended = True
    other_client.join()

    assert (said.code, said.test("test_each_link")["verdict"]) == (1, "accepted"), said.out
    without, with_rule = said.verdict["alerts"]["faults"]
    assert (without["verdict"], without["finding"]["code"]) == ("rejected", "no-alert"), said.out
    assert (with_rule["verdict"], with_rule["alert"], with_rule["silenced"]) == ("accepted", "CorosyncLinkDown", True)
    (journal,) = tmp_path.glob("reports/small/2*/journal.jsonl")
    *_, cut = (line for line in map(json.loads, journal.read_text().splitlines()) if line["kind"] == "fault.inject")
    (alert,) = (row for row in replies[-1] if row["labels"]["alertname"] == "CorosyncLinkDown")
    arrived = datetime.fromisoformat(alert["startsAt"]) - datetime.fromisoformat(cut["utc"])
    assert with_rule["low"] - 1 <= arrived.total_seconds() <= with_rule["high"]  # Prometheus sends it within a second
    first, *rest = told.read_text().splitlines()
    assert (first, "MANIFEST" in rest, rest[-1][:17]) == ("rejected 1", True, "verdict: REJECTED")
    assert "alerts: link loss: no alert" in said.out
    tidy(watched)

    assert [one.name for one in Alertmanager(URL, CLOCK, ['alertname=~"Watch.*"']).read()] == ["Watchdog"]
    assert Alertmanager(URL, CLOCK, receiver="mail").read() == []
    with pytest.raises(ProtocolError, match="HTTP 400"):
        Alertmanager(URL, CLOCK, ["no matcher"]).read()
    if os.environ.get("RECORD"):
        RECORDED.write_text(json.dumps(replies[-1], indent=1) + "\n")
