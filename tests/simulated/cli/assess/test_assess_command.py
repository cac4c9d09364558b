"""The command ``pveha assess``: bad input, the forms of its result, and its exit codes."""

import json
from dataclasses import replace
from html.parser import HTMLParser
from pathlib import Path

import pytest

from pytest_pveha.base.errors import AuthRefused, Unreachable
from pytest_pveha.cli import main
from pytest_pveha.cli.assess import checking, drawing, text
from pytest_pveha.cli.assess.assessment import SINGLE_PARTS, Assessment
from pytest_pveha.cli.assess.checking import Checked
from pytest_pveha.cli.assess.page import page
from pytest_pveha.cli.commands import assess
from pytest_pveha.readiness.check import REGISTERED
from pytest_pveha.terms import finding_order as order
from pytest_pveha.terms.finding import CODES, Finding
from tests.simulated.cli.assess.assess_kit import AUDITOR, codes, played, ssh_config
from tests.simulated.cli.assess.test_assess_recorded import assessed
from tests.support import whole_run
from tests.support.real_style import paced_site

Capture = pytest.CaptureFixture[str]


def finding(code: str, level: str = "warning", subject: str = "") -> Finding:
    return Finding.from_json(
        {"code": code, "level": level, "verdict": "rejected", "headline": f"{subject} is wrong", "remedy": "Run `a b`"}
    )


def result_with(checked: Checked) -> Assessment:
    """Return the recorded cluster's assessment with these answers, and without single points of failure."""
    result = assessed("healthy")
    assert result.forecast is not None
    rows = tuple(replace(row, single_point=False) for row in result.forecast.rows)
    return replace(result, checked=checked, forecast=replace(result.forecast, rows=rows))


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["root@pve1;id"], "is no target"),
        (["root@-oProxyCommand=id"], "is no target"),
        (["root@pve1:99999"], "is no target"),
        (["pve1:8006"], "pveha assess https://pve1:8006"),
        (["http://pve1:8006"], "isn't an API address"),
        (["https://pve1"], "--roles PVEAuditor"),
        (["missing.yml"], "missing.yml"),
        (["root@pve1", "--token-id", "a@b!c"], "--token-id is for the API"),
        (["root@pve1", "--ssh-key", "no-such-key"], "no-such-key: there is no such file"),
        (["root@pve1", "--html", "no/such/page.html"], "no such folder"),
        ([], "no node of Proxmox VE"),
    ],
)
def test_bad_input_gets_one_message(
    words: list[str], said: str, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nothing is contacted: there isn't even an ssh."""
    monkeypatch.delenv("PVEHA_TOKEN_SECRET", raising=False)
    monkeypatch.setenv("PATH", "")
    assert main(["assess", *words]) == 4
    out, err = capsys.readouterr()
    assert (out, said in err) == ("", True), err


@pytest.mark.parametrize(
    ("checked", "exits"),
    [
        (Checked(passed=["a"], needs={"ssh": ["b"]}), (0, 0, 0)),
        (Checked([finding("w")]), (0, 1, 1)),
        (Checked(untold={"why": ["advice"]}), (0, 1, 1)),
        (Checked([finding("w")], untold={"why": ["a"]}, may_hide_failure=True), (6, 6, 3)),
        (Checked([finding("f", "fail")], untold={"why": ["a"]}, may_hide_failure=True), (1, 1, 2)),
    ],
)
def test_exit_codes(checked: Checked, exits: tuple[int, ...], capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> None:
    """They are as the page says; and --quiet prints exactly if the code isn't 0."""
    monkeypatch.setattr(assess, "_assess", lambda options: result_with(checked))
    for option, code in zip(([], ["--strict"], ["--monitoring"]), exits, strict=True):
        assert main(["assess", "--quiet", *option]) == code
        assert bool(capsys.readouterr().out) is bool(code)


def test_monitoring_gets_one_line_about_an_error(capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(options: object) -> None:
        raise Unreachable("no | answer\nat all")

    monkeypatch.setattr(assess, "_assess", fail)
    assert main(["assess", "--monitoring"]) == 3
    assert capsys.readouterr().out == "HA UNKNOWN - no / answer at all\n"


@pytest.mark.slow
def test_json_and_html_have_every_finding(tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> None:
    """The terminal has only a few of a kind, and their fix once."""
    result = result_with(Checked([finding("f", "fail", f"vm:{number}") for number in range(100, 200)]))
    monkeypatch.setattr(assess, "_assess", lambda options: result)
    assert main(["assess", "--json", "--html", str(tmp_path / "page.html")]) == 1
    assert len(json.loads(capsys.readouterr().out)["findings"]) == 100
    assert (tmp_path / "page.html").read_text().count(" is wrong") == 100
    terminal = "\n".join(text.page(result, 80))
    assert (terminal.count(" is wrong"), terminal.count("`a b`"), "and 97 more" in terminal) == (3, 1, True)


def test_names_stay_text_in_a_page_that_loads_nothing() -> None:
    evil = '<script src="x">`<img src=x>\x1b'
    result = result_with(Checked([finding("f", "fail", evil)], untold={evil: [evil]}))
    assert result.forecast is not None
    parts = result.forecast.topology
    guests = tuple(replace(guest, name=evil) for guest in parts.guests)
    html = page(
        replace(result, cluster=evil, forecast=replace(result.forecast, topology=replace(parts, guests=guests)))
    )
    tags: list[tuple[str, list[tuple[str, str | None]]]] = []
    parser = HTMLParser()
    parser.handle_starttag = lambda tag, attrs: tags.append((tag, attrs))  # type: ignore[method-assign]
    parser.feed(html)
    assert {"svg", "code"} <= {tag for tag, _ in tags}
    assert [tag for tag, attrs in tags if tag == "script" or {"src", "href"} & dict(attrs).keys()] == []
    assert "\x1b" not in html


def test_a_single_nic_is_a_single_point_and_none_are_never_claimed() -> None:
    assert "1 single point of failure" in text.tally(result_with(Checked([finding("no-bond")])))
    assert "single point" not in text.tally(result_with(Checked([finding("softdog")])))
    assert set(SINGLE_PARTS) <= {code.name for code in CODES}


def test_the_drawing_marks_each_single_point_and_fits_any_size() -> None:
    forecast = assessed("healthy").forecast
    assert forecast is not None
    node = forecast.topology.nodes[0]
    row = next(row for row in forecast.rows if row.kind == "node")
    names = [f"node{number}" for number in range(16)]
    large = replace(
        forecast,
        topology=replace(forecast.topology, nodes=tuple(replace(node, name=name) for name in names)),
        rows=(*forecast.rows, *(replace(row, name=name, single_point=name == "node9") for name in names)),
    )
    bands = list(drawing.bands(large))
    boxes = [(band, box) for band in bands for box in band.boxes]
    assert [box.label for _, box in boxes] == names
    assert all(box.x + band.box_width <= drawing.WIDTH for band, box in boxes)
    assert [box.label for _, box in boxes if box.single_point] == ["node9"]
    assert {bar.label for band in bands for bar in band.bars if bar.single_point} == {"link 0"}


def test_the_checks_and_codes_that_get_special_treatment_exist() -> None:
    names = {name for part in REGISTERED.values() for name in part}
    assert names >= checking.OF_DECLARATIONS | checking.OF_THE_MANAGER
    assert {code.name for code in CODES} >= order.UNNOTICED | order.GRAVE | order.RARE | order.COMMON


def test_a_token_that_sees_only_a_part_is_refused() -> None:
    """Otherwise a list of guests that is empty for it would pass."""
    with (
        played(token_acl={"/": [right for right in AUDITOR["/"] if right != "VM.Audit"]}) as site,
        pytest.raises(AuthRefused, match=r"lacks VM\.Audit"),
    ):
        site.by_token()


@pytest.mark.slow
def test_a_cluster_without_ha_has_no_failure() -> None:
    guests = [{"id": "vm:107", "node": "pve1", "ha": False}]
    with played({"guests": []}, guests=guests) as site:
        result = site.over_ssh("pveha")  # through sudo
    assert (codes(result, "fail"), result.checked.untold) == (set(), {})
    assert "ha-coverage" in codes(result, "warning")


@pytest.mark.slow
def test_an_inventory_adds_objectives_and_levels() -> None:
    """No guest can be back in a minute. Its rooms, BMCs and missing runbook alarm nobody."""
    blocks = {
        "objectives": {"tiers": {"gold": {"rto": "1 min"}, "silver": {"rto": "1 h"}}},
        "levels": {"softdog": {"level": "fail", "reason": "our policy"}},
    }
    with played(blocks) as site:
        result = site.by_inventory()
    assert (codes(result, "fail"), result.checked.untold) == ({"softdog"}, {})
    assert len(result.checked.needs["bmc"]) == 2
    assert result.missed_objectives
    for form in ("\n".join(text.page(result, 200)), page(result)):
        assert all(said in form for said in (*result.missed_objectives, result.track_record))


@pytest.mark.slow
def test_the_command_reads_a_site_in_real_time(
    tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Over SSH and by token. It sends no token to a certificate that nobody has confirmed."""
    with whole_run.place() as here:
        for name in ("PVEHA_STATE", "PVEHA_RUNTIME"):
            monkeypatch.setenv(name, here.environment[name])
        with paced_site(tmp_path) as site:
            assert main(["assess", "pve2", "--json", "--ssh-config", str(ssh_config(site, tmp_path))]) == 0
            over_ssh = json.loads(capsys.readouterr().out)
            api = site.inventory.model.cluster.api
            assert api is not None
            words = ["assess", f"https://{api.endpoints[0]}", "--token-id", str(api.token_id), "--json"]
            words += ["--token-file", str(site.runtime / "token")]
            assert main(words) == 4
            assert main([*words, "--fingerprint", capsys.readouterr().err.split()[-1]]) == 0
            by_token = json.loads(capsys.readouterr().out)
    assert set(by_token["passed"]) < set(over_ssh["passed"])
    assert [{row["needs"] for row in result["not_checked"]} for result in (over_ssh, by_token)] == [
        {"inventory"},
        {"inventory", "ssh"},
    ]
