"""Reading alerts as an inventory says: from a real Alertmanager's recorded reply, and from a command."""

import base64
import json
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import AuthRefused, InventoryError, SiteError
from pytest_pveha.handles.monitoring import AlertCommand, Monitoring, monitoring_of
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.run.notify import notify_verdict
from pytest_pveha.run.planning.alerts import ask_alerts, check_expected
from pytest_pveha.sim import monitoring as simulated
from pytest_pveha.terms.alerts import NameFinder
from tests.contract.https_kit import Server, Site, reply, reset
from tests.support.fake_site import fake_site
from tests.support.inventory_texts import REAL, SIMULATED
from tests.support.servers_kit import small_site

RECORDED = (Path(__file__).parents[1] / "daemons" / "recorded" / "alertmanager-0.25.0.json").read_bytes()
COMMAND = {"command": ["true"]}


def inventory(folder: Path, alerts: dict[str, Any] | None, within: str = "2 min", site: str = "") -> InventoryFile:
    text = REAL.replace("{name: small}", f"{{name: small{site}}}") + f"  alert_within: {within}\n" * bool(within)
    return load(folder / "site.yml", (text + f"alerts: {json.dumps(alerts)}\n" * (alerts is not None)).encode())


def monitoring(folder: Path, alerts: dict[str, Any]) -> Monitoring:
    found = monitoring_of(inventory(folder, alerts), LiveClock())
    assert found is not None
    return found


@pytest.fixture(scope="module")
def tls(tmp_path_factory: pytest.TempPathFactory) -> Site:
    return Site(tmp_path_factory.mktemp("tls"))


@pytest.fixture
def recorded(tls: Site) -> Iterator[Server]:
    with closing(Server(tls, reply("200 OK", RECORDED))) as server:
        yield server


def at(server: Server, tls: Site, **keys: Any) -> Monitoring:
    block = {"url": f"https://127.0.0.1:{server.port}/am/", "ca_file": str(tls.ca_file), **keys}
    return monitoring(tls.ca_file.parent, {"alertmanager": block, "names": {"pve2": ["10.77.0.2"]}})


def test_a_real_reply_is_read(tls: Site, recorded: Server) -> None:
    site = at(recorded, tls, filter=['job="node"'], receiver="pager")
    alerts = {one.name: (one.muted, NameFinder(site.names).subjects_in(one.text)) for one in site.source.read()}
    assert alerts == {
        "CorosyncLinkDown": ("silenced", ["pve2"]),
        "CorosyncRingsUnequal": ("", ["pve2"]),
        "Watchdog": ("", []),
    }
    assert recorded.requests[0][0] == "GET /am/api/v2/alerts?filter=job%3D%22node%22&receiver=pager"


def test_the_simulator_says_nothing_that_alertmanager_does_not() -> None:
    world = small_site()
    (real, *_) = json.loads(RECORDED)
    played_by = simulated.Monitoring(world)
    world.power.mains("pve1", False)
    world.timeline.run_until(30 * 10**9)
    played, *_ = played_by.alerts()
    assert played.keys() <= real.keys()
    assert (played["status"].keys(), len(played["startsAt"])) == (real["status"].keys(), len(real["startsAt"]))


@pytest.mark.parametrize("user", ["", "reader"])
def test_the_login_goes_only_to_the_known_server(
    tls: Site, recorded: Server, user: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ALERTS_LOGIN", "open-sesame-4711")
    login = {"password": "env:ALERTS_LOGIN", **({"user": user} if user else {})}
    with pytest.raises(AuthRefused):
        at(recorded, tls, **login, ca_file=str(tls.other_ca_file)).source.read()
    assert recorded.requests == []
    at(recorded, tls, **login).source.read()
    basic = f"Basic {base64.b64encode(b'reader:open-sesame-4711').decode()}"
    assert recorded.requests[0][1]["authorization"] == (basic if user else "Bearer open-sesame-4711")


@pytest.mark.parametrize(
    "answer",
    [
        reply("502 Bad Gateway", b""),
        reply("302 Found", b"[]"),
        reply("401 Unauthorized", b"[]"),
        reply("200 OK", b"<html>Log in</html>"),
        reply("200 OK", {}),
        reply("200 OK", [{"labels": {"alertname": 7}, "status": {}, "startsAt": "2026-01-02T08:00:00Z"}]),
        reply("200 OK", [{"labels": {}, "status": {}, "startsAt": "soon"}]),
        b"SSH-2.0\r\n",
        reset,
    ],
)
def test_any_other_answer_is_an_error_that_check_shows(tls: Site, answer: Any) -> None:
    """It is never an empty list, and blocks no test."""
    with closing(Server(tls, answer)) as server:
        (asked,) = ask_alerts(fake_site(monitoring=at(server, tls)))
    assert asked.verdict in ("cant_tell", "no")
    assert (asked.blocks, "Alertmanager at https://127.0.0.1" in asked.saw) == (False, True)


def test_a_command_runs_in_the_inventorys_folder_without_secrets(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TOKEN", "secret")
    (tmp_path / "open").write_text(
        "2026-03-07T20:04:11+01:00 Host unreachable\tpve2 for 5m\r\n\n1772910290 VM 101 down\n"
    )
    site = monitoring(tmp_path, {"command": ["sh", "-c", 'test -z "$TOKEN" && echo a warning >&2 && cat open']})
    assert [(one.started, one.id, NameFinder(site.names).subjects_in(one.text)) for one in site.source.read()] == [
        (1772910251, "Host unreachable", ["pve2"]),
        (1772910290, "VM 101 down", ["vm:101"]),
    ]


@pytest.mark.parametrize(
    ("script", "said"),
    [
        ("echo no route >&2; exit 3", "status 3: no route"),
        ("echo pve1 is down", "line 1 of the command sh is “pve1 is down”; expected"),
        ("echo 2026-03-07T20:04:11 without a zone", "line 1"),
        ("echo 1772910290", "line 1"),
        ("yes 1772910290 Down | head -c 300000", "256 KiB or more"),
        ("sleep 60 & wait", "didn't end in 0.5 s"),
        ("", "can't be started"),
    ],
)
def test_a_command_that_fails_is_an_error(tmp_path: Path, script: str, said: str) -> None:
    command = AlertCommand(["sh", "-c", script] if script else ["./missing"], tmp_path, LiveClock())
    with pytest.raises(SiteError, match=said):
        (replace(command, timeout=0.5) if "sleep" in script else command).read()


def test_a_simulated_site_runs_no_command(tmp_path: Path) -> None:
    text = SIMULATED.replace("5 min}}}", "5 min}}, alert_within: 1 min}") + f"alerts: {json.dumps(COMMAND)}\n"
    assert monitoring_of(load(tmp_path / "site.yml", text.encode()), LiveClock()) is None


@pytest.mark.parametrize(
    ("alerts", "within", "said"),
    [
        (None, "2 min", "objectives.alert_within: is set, but the block alerts is missing"),
        (COMMAND, "", "alerts: needs an objective"),
        (COMMAND, "8 s", "alerts.every: is too long"),
        ({}, "2 min", "has neither alertmanager nor command"),
        ({**COMMAND, "alertmanager": {"url": "http://monitor"}}, "2 min", "has both alertmanager and command"),
        ({"alertmanager": {"url": "http://monitor:90x"}}, "2 min", "url: is no server's address"),
        ({"alertmanager": {"url": "http://monitor", "password": "env:P"}}, "2 min", "password: needs an encrypted"),
        ({"alertmanager": {"url": "https://monitor"}}, "2 min", "has neither ca_file nor fingerprint"),
        ({**COMMAND, "names": {"pve9": ["a"]}}, "2 min", "names.pve9: name pve9 is not in nodes"),
        ({**COMMAND, "expect": {"link-los": []}}, "2 min", "expect.link-los: is no kind of fault.*link-loss"),
    ],
)
def test_a_wrong_block_is_refused(tmp_path: Path, alerts: dict[str, Any] | None, within: str, said: str) -> None:
    with pytest.raises(InventoryError, match=said):
        check_expected(inventory(tmp_path, alerts, within))


@pytest.mark.parametrize("asked", ["true", "false"])
def test_notify_gets_the_verdict_only_if_the_inventory_asks(tmp_path: Path, asked: str) -> None:
    told = tmp_path / "told"
    words = [
        "sh",
        "-c",
        '{ echo "$PVEHA_SITE $PVEHA_VERDICT $PVEHA_EXIT_CODE $PVEHA_RUN_FOLDER"; cat; } > "$0"',
        str(told),
    ]
    site = inventory(tmp_path, None, "", f", notify: {json.dumps(words)}, notify_verdict: {asked}")
    assert notify_verdict(site, "rejected", pytest.ExitCode.TESTS_FAILED, ["a", "b"], tmp_path) == ""
    assert (told.exists() and told.read_text()) == (asked == "true" and f"small rejected 1 {tmp_path}\na\nb\n")


def test_notify_must_exist_and_its_failure_is_told(tmp_path: Path) -> None:
    with pytest.raises(InventoryError, match=r"site\.notify is missing"):
        inventory(tmp_path, None, "", ", notify_verdict: true")
    site = inventory(tmp_path, None, "", ', notify: ["false"], notify_verdict: true')
    assert "ended with status 1" in notify_verdict(site, "accepted", 0, [])
