"""The reference pages list exactly what the code has: options, settings, fixtures, markers, faults, verdicts, codes."""

import argparse
import inspect
import re
from pathlib import Path
from types import ModuleType

import pytest

from docs.update_blocks import PASSED_ON
from pytest_pveha.faults.catalogue import FAULTS, Faults
from pytest_pveha.hooks import fixtures
from pytest_pveha.hooks.closing_summary import UNRECORDED
from pytest_pveha.inventory import load
from pytest_pveha.observe.logs.bad_log_lines import HEADLINES
from pytest_pveha.plugin import SCOPES
from pytest_pveha.results.report.job_words import REGRESSION, WARNED
from pytest_pveha.run.plan import PlacedGuest, PlanScene, plan
from pytest_pveha.run.selection.site_needs import WORDS
from pytest_pveha.run.site_checks import SiteChecks
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.scenario.site_ceph import SiteCeph
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.scenario.site_nodes import SiteNodes
from pytest_pveha.scenario.site_ring import SiteRing
from pytest_pveha.scenario.target_needs import NEEDS
from pytest_pveha.terms.verdicts import UNCOUNTED, WORST_FIRST, exit_code
from tests.unit.run.selection.stand_ins import planned

ROOT = Path(__file__).parents[2]
REFERENCE = ROOT / "docs" / "reference"
GUIDE = ROOT / "contributing"


def section(page: str | Path, heading: str) -> str:
    """What stands under a heading of a reference page, up to the next of its kind or higher."""
    text = (REFERENCE / page).read_text(encoding="utf-8")
    level, _, _ = heading.partition(" ")
    _, found, after = text.partition(f"\n{heading}\n")
    assert found, f"{page} has no heading {heading!r}"
    return re.split(rf"^#{{1,{len(level)}}} ", after, maxsplit=1, flags=re.M)[0]


def rows(text: str) -> dict[str, list[str]]:
    """The tables in a text: the first cell without backticks, up to what stands in parentheses → the row's cells."""
    found = {}
    for line in re.findall(r"^\|.*", re.sub(r"^\|.*\n\| ---.*", "", text, flags=re.M), re.M):  # below the heads
        cells = [cell.strip().replace("\\|", "|") for cell in re.split(r"(?<!\\)\|", line)[1:-1]]
        found[cells[0].strip("`").partition("(")[0].strip()] = cells
    return found


def test_every_option_is_documented(pytestconfig: pytest.Config) -> None:
    """``pytest --help`` explains each of ours. The table has those that users type, with their choices."""
    group = pytestconfig._parser.getgroup("pveha")
    there = {name for option in group.options for name in option.names()}
    assert "--pveha-inventory" in there
    assert all(option.attrs()["help"] not in (None, argparse.SUPPRESS) for option in group.options)
    table = rows(section("cli.md", "## Options of a run"))
    typed = {name for name in there if not name.startswith(PASSED_ON)}
    assert {cell.split()[0] for cell in table} == typed | {"--inventory"}
    assert re.findall(r"`([a-z-]+)`", table["--pveha-scope SCOPE"][1])[: len(SCOPES)] == list(SCOPES)


def test_every_setting_and_variable_is_documented() -> None:
    """The ini key, and each environment variable that the code reads."""
    source = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "pytest_pveha").rglob("*.py"))
    assert rows(section("cli.md", "## Settings")).keys() == set(re.findall(r'addini\("(\w+)"', source))
    read = set(re.findall(r'environ(?:\.get\(|\[)"(PVEHA_\w+)"', source))
    assert "PVEHA_STATE" in read
    assert rows(section("cli.md", "## Environment")).keys() == read


def test_every_refused_option_is_documented() -> None:
    """Options of other plugins that a run refuses stand in the list of refused ones."""
    source = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "pytest_pveha").rglob("*.py"))
    refused = set(re.findall(r'"(--?[a-z=-]+) \([^"]+\)"', source))  # each with its reason
    assert {"-n", "--count"} <= refused
    assert refused <= set(
        re.findall(r"`(-[^`]+)`", section("cli.md", "## Options of pytest").partition("**Refused**")[2])
    )


def test_every_fixture_is_documented() -> None:
    """``pytest --fixtures`` explains each of ours. The table has some of them, with their scopes, and no other."""
    table = rows(section("fixtures.md", "## Fixtures").partition("### ")[0])
    there = fixtures_in(fixtures)
    assert [name for name in there if not getattr(fixtures, name).__doc__] == []
    assert {"run", "faults", "victim"} <= table.keys()
    assert {name: row[1] for name, row in table.items()}.items() <= there.items()


def fixtures_in(module: ModuleType) -> dict[str, str]:
    """Fixture of a module → its scope as the page calls it."""
    scopes = {
        name: value._fixture_function_marker.scope
        for name, value in vars(module).items()
        if hasattr(value, "_fixture_function_marker")
    }
    return {name: "test" if scope == "function" else scope for name, scope in scopes.items()}


@pytest.mark.parametrize("noun", [SiteGuests, SiteNodes, SiteCeph, SiteRing, SiteChecks])
def test_every_method_of_a_fixture_has_a_docstring(noun: type) -> None:
    own = [name for name in vars(noun) if not name.startswith("_")]
    assert own
    assert [name for name in own if not inspect.getdoc(getattr(noun, name))] == []


def test_every_verb_of_run_is_documented() -> None:
    """What a suite test may say of `run`."""
    text = section("fixtures.md", "### `run`") + section(GUIDE / "suites.md", "## `run`")
    inner = {"break_with", "before_claims", "finish"}  # for the faults, and for the plugin
    verbs = {name for name, _ in inspect.getmembers(Scenario, inspect.isfunction) if not name.startswith("_")} - inner
    assert set(re.findall(r"`run\.(\w+)", text)) == verbs | {"seed", "before", "ledger"}


def test_every_marker_is_documented(pytestconfig: pytest.Config) -> None:
    """The table of markers has each of ours, and no other."""
    source = (ROOT / "pytest_pveha" / "plugin.py").read_text(encoding="utf-8")
    there = {re.split(r"[(:]", line)[0] for line in pytestconfig.getini("markers") if line in source}
    assert "destructive" in there
    assert rows(section("fixtures.md", "## Markers").partition("### ")[0]).keys() == there


def test_every_need_is_documented() -> None:
    """The table of `needs` has each word that decides whether a test applies."""
    documented = re.findall(r"`(\w+)=", section(GUIDE / "suites.md", "## `needs`"))
    assert sorted(documented) == sorted(WORDS)


def test_every_need_of_a_target_is_documented() -> None:
    """Its row has its kind of target, and the fixtures that imply it."""
    rows = [row.split(" | ") for row in section(GUIDE / "suites.md", "## What a target must have").splitlines()]
    documented = {name: row for row in rows if len(row) == 4 for name in re.findall(r"`([\w-]+)`", row[0])}
    assert documented.keys() == NEEDS.keys()
    for name, need in NEEDS.items():
        assert documented[name][1] == need.of
        assert all(f"`{fixture}`" in documented[name][3] for fixture in need.fixtures)


def test_every_fault_is_documented_and_can_be_healed_from_a_journal() -> None:
    """Each fault has its row with verb, kind and family."""
    known = [fault for fault in FAULTS.values() if fault.__module__.startswith("pytest_pveha.")]
    text = section("faults.md", "## All faults")
    documented = re.findall(r"^\|[^|]+\| `([\w-]+)` \| `([\w-]+)` \|", text, re.M)
    assert sorted(documented) == sorted((fault.kind, fault.family) for fault in known)
    verbs = {name for name, _ in inspect.getmembers(Faults, inspect.isfunction) if not name.startswith("_")}
    assert set(re.findall(r"`(\w+)\(", text)) == verbs


def test_every_verdict_is_documented() -> None:
    """The table of a test's verdicts has each, with its exit code, and no other."""
    table = rows(section("verdicts.md", "## Of a test"))
    assert table.keys() == {*WORST_FIRST, *UNCOUNTED}
    for verdict in WORST_FIRST:
        assert table[verdict][2] == f"exit code {exit_code(verdict)}", verdict


def test_every_exit_code_is_documented() -> None:
    """Ours and pytest's: each has a row."""
    table = rows(section("verdicts.md", "## Exit codes"))
    codes = {int(code) for code in pytest.ExitCode if int(code) <= 5} | {exit_code(verdict) for verdict in WORST_FIRST}
    codes |= {UNRECORDED, REGRESSION, WARNED}
    assert {int(code) for code, cells in table.items() if cells[1]} == codes


def test_every_headline_is_documented() -> None:
    """The table of bad news has each kind, with its meaning, and no other."""
    table = rows(section(GUIDE / "suites.md", "## Log lines that a run looks for"))
    assert table.keys() == HEADLINES.keys()
    for name, row in table.items():
        assert row[1].startswith(HEADLINES[name].meaning.partition(":")[0])


def test_every_key_of_the_plan_is_documented() -> None:
    """Both tables have the keys of a plan that the code makes, and no other."""
    site = load(ROOT / "inventories" / "sim-3node.yml")
    scene = PlanScene(
        "cluster", ("pve1", "pve2", "pve3"), (PlacedGuest("vm:101", "web", "pve1", ha=True),), connected=True
    )
    declared = Declared("one node", 60.0, ("power-cut",), in_a_row=1)
    subject = planned("test.py::test_power[pve1]", "It is fenced.", declared, node="pve1")
    document = plan(site, scene, "all", [subject]).to_json()
    upper, _, lower = section(GUIDE / "formats.md", "## The plan as a file").partition("Each of `tests`:")
    listed = {"price", "production", "test_guests", "emptied", "trials"}

    def keys(text: str) -> set[str]:
        return {key for cells in re.findall(r"^\| (`.+?) \|", text, re.M) for key in re.findall(r"`(\w+)`", cells)}

    assert keys(upper) == document.keys() | listed | {"later_turns", "recurring", "risks", "update"}
    (test,) = document["tests"]
    assert keys(lower) == test.keys()
    (target,) = test["targets"]
    (row,) = (line for line in lower.splitlines() if line.startswith("| `targets`"))
    assert set(re.findall(r"`(\w+)`", row)) == {"targets"} | target.keys() | target["guests"][0].keys()
