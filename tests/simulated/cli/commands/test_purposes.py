"""A consent grants what it was proposed for. Anything wider is refused before it changes something."""

import json
import re
import shlex
from collections.abc import Iterator
from typing import Any

import pytest
from ruamel.yaml import YAML

from pytest_pveha.inventory import FAULT_KINDS
from tests.support import whole_run
from tests.support.spared_site import SPARE
from tests.support.whole_run import Place

pytestmark = pytest.mark.usefixtures("in_process")

SITE = "site.yml"
NOT_PROVEN = 6
CONSENT = {
    "destructive": True, "cluster": "pveha-sim", "granted_by": "A. Owner", "ticket": "CHG-7", "targets": "all",
    "not_before": "2020-01-01T00:00:00+00:00", "not_after": "2020-01-02T00:00:00+00:00",
    "faults": list(FAULT_KINDS), "bystanders": "all", "purpose": "night", "production": "all",
}  # fmt: skip
SATURDAYS = {"window": {"days": ["sat"], "opens": "22:00", "closes": "04:00", "zone": "UTC"}}
POWER_LOSS = str(whole_run.ROOT / "suites" / "nodes" / "test_power_loss.py")


@pytest.fixture
def here() -> Iterator[Place]:
    with whole_run.place() as place:
        yield place


def grant(here: Place, blocks: dict[str, Any] | None = None, **keys: object) -> None:
    here.inventory({"consent": CONSENT | keys, **(blocks or {})})


def proposed(output: str) -> dict[str, Any]:
    return dict(YAML(typ="safe").load(output[output.index("\nconsent:\n") :])["consent"])


def refusal(here: Place, *words: str) -> list[str]:
    """Type a command that must be refused, and return the words of the command that it advises."""
    done = here.type(*words)
    assert done.returncode == NOT_PROVEN, done.output
    assert not list(here.reports.glob("*/*/journal.jsonl"))
    (advice,) = re.findall(r"run: pveha (.*)", done.output)
    return shlex.split(advice)


def test_a_quick_consent_refuses_a_run_with_more_tests(here: Place) -> None:
    """The preset cuts the power once, and this file does it for two roles."""
    grant(here, purpose="quick")
    done = whole_run.ended(here.folder / SITE, here, "-o", "testpaths=", suites=POWER_LOSS)
    assert done.returncode == NOT_PROVEN, done.output
    assert "consent.purpose" in done.output
    assert "--pveha-preset quick" in done.output
    assert not list(here.reports.glob("*/*/journal.jsonl"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("selection", "purpose"),
    [
        ("--preset quick", "quick"),
        ("--preset quick --scope all", "quick"),
        ("--preset quick --node pve2", "quick"),
        ("-k 'failback and other'", "quick"),
        ("--preset acceptance", "acceptance"),
        ("--preset acceptance -k crm-master", "night"),
        ("--preset quick -k crm-master", "night"),
        ("-k 'hang and other'", "night"),
        ("--preset quick -- --pveha-campaign=2", "night"),
        ("-- '--pveha-within=20 min'", "night"),
    ],
)
def test_the_selected_tests_decide_the_purpose(here: Place, selection: str, purpose: str) -> None:
    grant(here, purpose="quick")
    done = here.type("plan", SITE, "--no-connect", "--consent", *shlex.split(selection))
    assert proposed(done.out)["purpose"] == purpose
    assert done.returncode == (purpose != "quick"), done.output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("granted", "typed", "advised"),
    [
        ({"purpose": "quick"}, "run site.yml", "plan site.yml --consent"),
        ({"purpose": "quick"}, "run site.yml --if-due -k hang", "plan site.yml -k hang --consent"),
        ({"purpose": "quick"}, "soak 1h site.yml -k 'failback and other'", "plan site.yml --consent"),
        ({"purpose": "quick"}, "run site.yml --preset acceptance", "plan site.yml --preset acceptance --consent"),
        ({"purpose": "acceptance"}, "run site.yml -k hang", "plan site.yml -k hang --consent"),
        ({"purpose": "night"}, "update site.yml -- echo {node}", "update site.yml --consent"),
        ({"purpose": "update"}, "run site.yml --preset quick", "plan site.yml --preset quick --consent"),
        ({"purpose": "night", "scope": "covering"}, "run site.yml --scope all", "plan site.yml --scope all --consent"),
    ],
)
def test_a_refusal_names_the_command_that_proposes_the_wider_consent(
    here: Place, granted: dict[str, str], typed: str, advised: str
) -> None:
    grant(here, SPARE, **granted)
    assert refusal(here, *shlex.split(typed)) == advised.split()


@pytest.mark.slow
def test_the_advised_command_gives_a_consent_for_the_refused_run(here: Place) -> None:
    grant(here, purpose="quick")
    selection = ("-k", "killed and 101")
    asked = here.type(*refusal(here, "run", SITE, *selection))
    here.inventory({"consent": proposed(asked.out) | {"granted_by": "A. Owner", "ticket": "CHG-8"}})
    done = here.type("run", SITE, *selection)
    assert done.returncode == 0, done.output


@pytest.mark.slow
def test_reading_and_healing_need_no_purpose(here: Place) -> None:
    grant(here, purpose="update")
    assert here.type("run", SITE, "-m", "readiness").returncode == 0
    assert here.type("heal", SITE).returncode == 0


@pytest.mark.slow
def test_a_consent_without_a_purpose_grants_no_more_than_the_quick_preset(here: Place) -> None:
    here.inventory({"consent": {key: value for key, value in CONSENT.items() if key != "purpose"}})
    assert refusal(here, "run", SITE, "-k", "killed and 101")[:2] == ["plan", SITE]


@pytest.mark.slow
def test_a_quick_run_is_continued_without_naming_the_preset(here: Place) -> None:
    grant(here, purpose="quick")
    left = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"
    (here.folder / "verdict.json").write_text(
        json.dumps({"site": "sim-3node", "tests": [{"id": left, "verdict": "not proven"}]})
    )
    done = here.type("plan", SITE, "--no-connect", "--", f"--pveha-continue={here.folder}")
    assert done.returncode == 0, done.output


@pytest.mark.slow
def test_a_standing_consent_has_no_approver_and_no_ticket_yet(here: Place) -> None:
    grant(here, purpose="quick")
    done = here.type("plan", SITE, "--no-connect", "--preset", "quick", "--standing", "sat 22:00-04:00 UTC")
    block = proposed(done.out)
    assert (block["granted_by"], block["ticket"], block["window"]) == (None, None, SATURDAYS["window"])


@pytest.mark.slow
def test_an_update_does_not_inherit_the_year_of_a_standing_consent(here: Place) -> None:
    grant(here, SPARE, purpose="quick", **SATURDAYS)
    block = proposed(here.type("update", SITE, "--consent").out)
    assert (block["purpose"], "window" in block) == ("update", False)


@pytest.mark.slow
def test_a_plan_says_when_the_present_consent_hides_what_the_new_one_grants(here: Place) -> None:
    """A guest has come since. The present consent keeps it from moving, and the new one would name it."""
    here.inventory(SPARE | {"consent": CONSENT | {"bystanders": []}}, guests=[{"id": "vm:150", "node": "pve1"}])
    done = here.type("update", SITE, "--consent", "--shutdowns")
    assert "vm:150" in proposed(done.out)["bystanders"]
    assert "none goes down" not in done.out
    assert "`bystanders: all` in site.yml, and run: pveha update site.yml --consent --shutdowns" in done.out


@pytest.mark.slow
def test_the_advice_for_a_new_guest_keeps_the_limits_of_the_present_consent(here: Place) -> None:
    guests = [{"id": "vm:150", "node": "pve1"}, {"id": "vm:152", "node": "pve3", "ha": False}]
    advised = {"destructive": False, "bystanders": "all", "never_touch": {"guests": ["vm:152"]}}
    here.inventory(SPARE | {"consent": CONSENT | advised}, guests=guests)
    done = here.type("plan", SITE, "--preset", "quick", "--node", "pve1", "--consent")
    block = proposed(done.out)
    assert (block["bystanders"], block["never_touch"]["guests"]) == (["vm:150"], ["vm:152"])
    assert "vm:150" in done.out.partition("\nsite ")[0]
    assert "protects some guests" not in done.out


@pytest.mark.slow
def test_the_plan_for_one_nodes_update_says_that_its_consent_grants_the_others(here: Place) -> None:
    here.inventory(SPARE)
    done = here.type("update", SITE, "--node", "pve2", "--consent")
    assert proposed(done.out)["targets"] == ["pve1", "pve2", "pve3"]
    assert "may also empty and reboot pve1, pve3." in done.out.partition("\nsite ")[0]


def words(output: str) -> str:
    return " ".join(output.split())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("selection", "crashes"),
    [("-- '--pveha-within=20 min'", True), ("-k test_loss_of_a_link", True), ("-k test_relocated", False)],
)
def test_a_plan_says_that_its_consent_grants_more_than_it_shows(here: Place, selection: str, crashes: bool) -> None:
    """Neither the first night nor a lost link takes a node down, but other tests with these kinds of fault do."""
    here.inventory({}, links=2)
    said = words(here.type("plan", SITE, "--no-connect", "--consent", *shlex.split(selection)).out)
    assert "also grants other tests" in said
    assert ("CRASH all guests of a node" in said) is crashes


@pytest.mark.slow
@pytest.mark.parametrize(
    ("present", "asking", "is_added"),
    [
        ({}, ["--consent"], True),
        ({}, ["--standing", "sat 22:00-04:00 UTC"], False),
        ({"max_downtime": "1 h"}, ["--consent"], False),
    ],
)
def test_a_plan_adds_the_watchdogs_test_only_if_the_run_will(
    here: Place, present: dict[str, str], asking: list[str], is_added: bool
) -> None:
    grant(here, **present)
    said = words(here.type("plan", SITE, "--no-connect", "--node", "pve2", "-k", "test_hang", *asking).out)
    assert ("test comes first" in said, "watchdog is untried on pve2" in said) == (is_added, not is_added)


@pytest.mark.slow
def test_a_plan_without_a_connection_says_that_its_figures_lack_guests(here: Place) -> None:
    here.inventory({})
    production, *_ = here.type("plan", SITE, "--no-connect", "--preset", "quick").out.partition("\nsite ")
    assert "doesn't list" in production
