"""``pveha plan`` and ``pveha approve``: what a run would do, said beforehand, and signed by a second person."""

import json
import re
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from ruamel.yaml import YAML

from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.results.report.wrapping import wrapped
from pytest_pveha.run.plan import canonical, digest
from pytest_pveha.sim.defects import DEFECTS
from pytest_pveha.terms.price import DAMAGE
from tests.simulated.cli.commands.cli_kit import ROOT, SIMULATED, Done, Realish, Shell
from tests.support.closed_ports import closed_endpoints
from tests.support.real_style import write
from tests.support.spared_site import SPARE

SUITES = str(ROOT / "suites" / "nodes" / "test_power_loss.py")
ONE = "test_power_loss_of_one_node[other-1]"


@pytest.fixture
def project(shell: Shell) -> Shell:
    """A folder of somebody's, with the configuration that an installation's page names."""
    (shell.place / "pytest.ini").write_text(
        "[pytest]\npveha = true\naddopts = -p no:pytest11.testinfra\n"
        f"testpaths = {SUITES} {ROOT / 'suites' / 'readiness'}\n"
    )
    return shell


def planned(shell: Shell, *words: object) -> tuple[Done, dict[str, Any]]:
    """The plan as told in detail, and as written."""
    done = shell.pveha("plan", "-v", *words, "--json", "plan.json")
    raw = (shell.place / "plan.json").read_bytes()
    document: dict[str, Any] = json.loads(raw)
    assert raw == canonical(document)
    assert f"plan {digest(raw)}" in done.lines
    return done, document


@pytest.mark.slow
def test_a_simulated_site_is_planned_for(project: Shell) -> None:
    """Order, targets, guests, time and consent are told; nothing ran, and no site stays."""
    done, document = planned(project, SIMULATED)
    assert done.code == 0, done.out + done.err
    assert [test["role"] for test in document["tests"]] == ["other-1", "crm-master"]
    assert document["connected"] is True
    (other,), (master,) = (test["targets"] for test in document["tests"])
    assert other["name"] != master["name"], "no node is struck twice"
    assert f"  1  power-cut, on {other['name']} (other-1): about 11 min 20 s" in done.lines
    assert "vm:107 build-box (not in HA, not in the inventory, permitted)" in done.out
    assert f"  2  power-cut, on {master['name']} (crm-master): about 11 min 20 s" in done.lines
    assert "2 tests would break something (one node of each role)" in done.lines
    assert done.out.count("13 min to 34 min") == 1
    assert "GRANTED now: all 2, because the cluster is simulated; nothing was touched" in done.lines
    assert not (project.place / "reports").exists()
    assert not list(Path(project.environment["PVEHA_RUNTIME"]).glob("pveha-*/*/site.json"))


@pytest.mark.slow
def test_one_page_says_who_is_down_for_how_long(shell: Shell, tmp_path) -> None:
    """The loss of quorum comes last and takes every guest; what doesn't apply takes no time and sends no e-mail."""
    demo = (ROOT / "inventories" / "sim-hyperconverged.yml").read_text().replace("production: spare", "production: all")
    (inventory := tmp_path / "site.yml").write_text(re.sub(r"(?m)^test_guests:.*", "", demo))
    done = shell.pveha("plan", inventory, "--scope", "covering")
    assert done.code == 0, done.out + done.err
    assert len(done.lines) <= 50
    crashes = [found[1] for line in done.lines if (found := re.match(r" +(\d+) +\d+ +\d+ ", line))]
    assert crashes == ["12", "11", "11", "44"], "three rows, and in all"
    for harm in (DAMAGE, "EVERY guest on Ceph", "ALL guests may be down at once"):
        assert harm in done.out.partition("\nsite ")[0]
    assert f"next: pveha run {inventory} --scope covering" in " ".join(done.out.split())
    # 14 tests can lose one node, and four can reset all three
    assert "expect up to 52 fencing e-mails: Proxmox VE sends two for each node that HA fences" in done.lines

    whole = shell.pveha("plan", "-v", inventory, "--scope", "covering")
    assert "concerns vm:101, vm:103, vm:107." in whole.out
    timetable = [line for line in whole.lines if re.match(r" ?\d+:\d\d  ", line)]
    assert timetable[-1].endswith("partition on the cluster (2 times): all nodes and guests")
    idle = next(
        place for place, line in enumerate(timetable) if "fullest: not applicable as the cluster is now" in line
    )
    assert timetable[idle].split()[0] == timetable[idle + 1].split()[0]


def stock_site() -> dict[str, Any]:
    """Return a site on Ceph with 40 guests: containers, VLANs, local disks, and many without HA, agent or onboot."""
    guests = [
        {
            "id": f"{'ct' if at % 5 == 4 else 'vm'}:{101 + at}",
            "name": f"production-{at}",
            "node": f"pve{1 + at % 3}",
            "vlan": 10 + at % 4,
            "ha": at % 4 > 1,
            "agent": at % 3 > 0,
            "onboot": at % 8 > 0,
            "state": "stopped" if at % 16 == 1 else "started",
            **({"storage": "local-lvm"} if at in (5, 12, 13) else {}),
        }
        for at in range(40)
    ]
    return {
        "site": {"name": "stock"},
        "cluster": {"name": "stock"},
        "nodes": {f"pve{number}": {} for number in (1, 2, 3)},
        "find_guests": {"tier": "gold"},
        "production": "all",
        "objectives": {"tiers": {"gold": {"rto": "6 min"}}},
        "ceph": {},
        "simulator": {"node_memory": "256 GiB", "guests": guests},
        **SPARE,
    }


@pytest.mark.slow
@pytest.mark.parametrize("command", ["plan", "update"])
def test_the_plan_for_40_guests_fits_one_screen(shell: Shell, command: str) -> None:
    (shell.place / "site.yml").write_text(json.dumps(stock_site()))
    done = shell.pveha(command, "site.yml", "--consent", "--shutdowns", "--json", "plan.json")
    page = done.out[done.out.index("What happens to production") :].partition("\n\nconsent:\n")[0]
    assert sum(len(wrapped(line, 80)) for line in page.splitlines()) <= 48, page
    price = json.loads((shell.place / "plan.json").read_text())["price"]
    going_down = [guest["id"] for guest in price["guests"] if guest["downtime"]]
    assert len(going_down) > 8
    assert [sid for sid in going_down if sid not in page.partition("\n\n")[0]] == []


@pytest.mark.slow
def test_a_window_that_is_still_closed_needs_no_new_consent(realish: Realish, project: Shell) -> None:
    described = realish.describe()
    described["consent"] |= {"not_before": "2998-01-01T20:00:00Z", "not_after": "2998-01-02T20:00:00Z"}
    write(described, project.place / "real.yml")
    done = project.pveha("plan", "--no-connect", "real.yml", "-k", "other")
    assert "next: When the window is open, run: pveha run real.yml -k other" in done.lines, done.out


@pytest.mark.slow
def test_a_plan_is_signed_before_its_window_opens(realish: Realish, project: Shell) -> None:
    described = realish.describe()
    described["consent"] |= {"not_before": "2998-01-01T20:00:00Z", "not_after": "2998-01-02T20:00:00Z"}
    described["consent"]["approval"] = {"file": "plan.json.approval", "allowed_signers": "approvers"}
    write(described, project.place / "real.yml")
    planning = "plan real.yml -k other --no-connect --json plan.json"
    done = project.pveha(*planning.split())
    assert f"next: Write the plan with `pveha {planning}`, and have it signed: pveha approve plan.json" in done.out
    sshsig.throwaway_key(project.place / "boss", "boss")
    (line,) = project.pveha("approve", "plan.json", "--key", "boss", "--identity", "b@b.org").starting("allowed by")
    (project.place / "approvers").write_text(line.partition("allowed_signers: ")[2] + "\n")
    done = project.pveha(*planning.split())
    assert "second signature: valid" in done.lines, done.out
    assert "next: When the window is open, run: pveha run real.yml -k other" in done.lines


@pytest.mark.slow
def test_a_test_that_takes_longer_than_a_run_may_is_left_out(project: Shell) -> None:
    """A power loss may take 15 minutes. The plan says which limit would include it."""
    done = project.pveha("plan", "--no-connect", SIMULATED, "--", "--pveha-within", "5 min")
    assert "NOTHING would be broken" in done.lines
    assert '--pveha-within "15 min"' in done.out


@pytest.mark.slow
def test_it_is_the_selection_of_the_run(project: Shell) -> None:
    """Scope, -k, -m, paths and ids choose as they do for pytest, and what is left out is named."""
    done, document = planned(project, "--scope", "all", "-k", "other", "--no-connect", SIMULATED)
    assert [test["role"] for test in document["tests"]] == ["other-1", "other-2"]
    assert "left out, so the verdict will be partial: " in done.out
    assert "from the inventory alone: no node is chosen" in done.out
    assert "warning: The evidence won't be signed: the inventory names no" in done.out
    assert "would not be proven" not in done.out
    _, document = planned(project, SIMULATED, f"{SUITES}::{ONE}", "--no-connect")
    assert [test["role"] for test in document["tests"]] == ["other-1"]
    done, document = planned(project, "-m", "readiness", "--no-connect", SIMULATED)
    assert not any(test["destructive"] for test in document["tests"])
    assert "NOTHING would be broken" in done.lines
    done = project.pveha("plan", "--no-connect", "-k", "nothing-of-that-name", SIMULATED)
    assert done.code == 5


@pytest.mark.slow
def test_a_word_of_pytests_own(project: Shell) -> None:
    """What a run would refuse is refused here; what it would take is taken."""
    done = project.pveha("plan", SIMULATED, "--", "--pveha-real-only")
    assert done.code == 4
    assert "--pveha-real-only refuses that" in done.out + done.err


def test_a_real_site_is_only_read(realish: Realish, project: Shell) -> None:
    """Its consent is asked as a run would ask it, and nothing is touched."""
    described = realish.describe()
    described["guests"] = [guest for guest in described["guests"] if guest["id"] != "vm:101"]
    inventory = write(described, project.place / "real.yml")
    done, document = planned(project, inventory)
    assert done.code == 1, done.out + done.err
    assert document["simulated"] is False
    assert len(document["tests"]) == 3
    assert "vm:101 shop-web (not in the inventory, NOT PERMITTED)" in done.out
    assert "consent for power: REFUSED: vm:101 on pve1 would go down, and may not" in done.out
    assert any("nothing was touched" in line for line in done.lines[-4:])
    assert realish.touched() == []


@pytest.mark.slow
def test_what_a_real_sites_consent_refuses(realish: Realish, project: Shell) -> None:
    """The refusal of the run stands in the plan, word for word."""
    described = realish.describe()
    described["consent"]["faults"] = ["network"]
    described["consent"]["bystanders"] = "all"
    inventory = write(described, project.place / "real.yml")
    done, _ = planned(project, inventory)
    assert done.code == 1
    assert "consent.faults: power (a node's power, by BMC, PDU or hand) is not granted, only network" in done.out
    assert "REFUSED now: 3 of 3; nothing was touched" in done.lines
    assert "next: To get a consent for this, run: pveha plan real.yml --consent" in done.lines


@pytest.mark.slow
def test_a_plan_that_breaks_nothing_prints_no_consent(project: Shell) -> None:
    """A block without faults would make the inventory invalid."""
    done = project.pveha("plan", "--consent", "--no-connect", "-m", "readiness", SIMULATED)
    assert (done.code, "consent:" in done.lines) == (0, False)


@pytest.mark.slow
def test_the_consent_that_a_plan_needs(realish: Realish, project: Shell) -> None:
    """The printed block is complete but for who allows it; pasted, it grants the plan at once."""
    described = realish.describe(consent=False)
    described["guests"] = [guest for guest in described["guests"] if guest["id"] != "vm:101"]
    done = project.pveha("plan", "--consent", write(described, project.place / "real.yml"))
    assert done.code == 1
    block = done.out[done.out.index("consent:\n") :].partition("\n\n")[0]
    assert "  granted_by:   # who allows it\n  ticket:   # the change ticket\n" in block
    given = YAML(typ="safe").load(block)["consent"]
    assert given["faults"] == ["power"]
    assert given["targets"] == ["pve1", "pve2", "pve3"]
    assert "vm:101" in given["bystanders"]
    begin, end = (datetime.fromisoformat(str(given[key])) for key in ("not_before", "not_after"))
    assert end - begin >= timedelta(hours=1), "three power losses of 20 minutes"
    given |= {"granted_by": "boss", "ticket": "CHG-1", "not_before": begin.isoformat(), "not_after": end.isoformat()}
    described["consent"] = given
    later = project.pveha("plan", write(described, project.place / "real.yml"))
    assert later.code == 0, later.out
    assert "expect up to 6 fencing e-mails: Proxmox VE sends two for each node that HA fences" in later.lines


@pytest.mark.slow
def test_the_reset_of_the_site_needs_a_request_of_its_own(realish: Realish, shell: Shell) -> None:
    """A new consent has it only with the option, or if no other test is selected. Without it, such tests are named."""
    described = realish.describe()
    described["consent"] |= {"site_reset": True, "bystanders": "all"}
    inventory = write(described, shell.place / "real.yml")
    both = "long_loss_of_quorum or test_power_loss_of_one_node"

    def asked(*words: str) -> tuple[bool, list[str]]:
        done, document = planned(shell, inventory, "--no-connect", *words)
        assert ("--consent --site-reset" in done.out) is bool(document["not_granted"])
        assert any(test["site_reset"] for test in document["tests"]) is not bool(document["not_granted"])
        return "  site_reset: true" in done.lines, [row["finding"]["code"] for row in document["not_granted"]]

    assert asked("--consent", "-k", both) == (False, ["site-reset-not-granted"])
    assert asked("--consent", "--site-reset", "-k", both) == (True, [])
    assert asked("--consent", "-k", "long_loss_of_quorum") == (True, [])
    assert asked("-k", both) == (False, [])
    described["consent"]["site_reset"] = False
    write(described, inventory)
    assert asked("-k", both) == (False, ["site-reset-not-granted"])


@pytest.mark.slow
def test_every_reason_is_told_before_the_window_opens(realish: Realish, project: Shell) -> None:
    """A window that is still closed hides neither a missing kind of fault nor a missing target."""
    described = realish.describe()
    described["consent"] |= {
        "faults": ["network"],
        "targets": ["pve1"],
        "not_before": "2998-01-01T20:00:00Z",
        "not_after": "2998-01-01T20:10:00Z",
        "bystanders": "all",
    }
    done = project.pveha("plan", "--no-connect", write(described, project.place / "real.yml"))
    for reason in ("not_before: the window opens", "faults: power", "targets: pve2 is not granted"):
        assert f"consent.{reason}" in done.out
    assert "the window has 10 min, " in done.out
    assert '--pveha-within "5 min"' in done.out


@pytest.mark.slow
def test_another_cluster_is_not_planned_for(realish: Realish, project: Shell) -> None:
    """Endpoints of one cluster in the inventory of another: nothing that the plan said would be true."""
    described = realish.describe()
    described["cluster"]["name"] = described["consent"]["cluster"] = "another"
    done = project.pveha("plan", write(described, project.place / "real.yml"))
    assert done.code == 4, done.out + done.err
    assert "the inventory is for 'another': wrong endpoint, or wrong inventory" in done.out + done.err


@pytest.mark.slow
def test_a_site_that_does_not_answer(realish: Realish, project: Shell) -> None:
    """It cannot be planned for, and what can be done is said; the inventory alone still gives a plan."""
    described = realish.describe()
    described["cluster"]["api"]["endpoints"] = closed_endpoints()
    inventory = write(described, project.place / "real.yml")
    done = project.pveha("plan", inventory)
    assert done.code == 6, done.out + done.err
    assert "--pveha-no-connect plans from the inventory alone" in done.out
    assert project.pveha("plan", inventory, "--no-connect").code == 0


@pytest.mark.slow
def test_a_second_person_approves(realish: Realish, project: Shell) -> None:
    """Missing, then there: the plan says so either way."""
    described = realish.describe()
    described["consent"]["bystanders"] = "all"
    described["consent"]["approval"] = {"file": "plan.json.approval", "allowed_signers": "approvers"}
    inventory = write(described, project.place / "real.yml")
    done, _ = planned(project, inventory)
    assert done.code == 1
    assert "second signature: REFUSED: " in done.out
    assert "REFUSED now: the consent grants it, and the second signature is missing; nothing was touched" in done.lines
    sshsig.throwaway_key(project.place / "boss", "boss")
    signed = project.pveha("approve", "plan.json", "--key", "boss", "--identity", "boss@example.org")
    assert signed.code == 0, signed.err
    assert "consent for power: needed" in signed.out
    (line,) = signed.starting("allowed by")
    (project.place / "approvers").write_text(line.partition("allowed_signers: ")[2] + "\n")
    done, _ = planned(project, inventory)
    assert done.code == 0, done.out
    assert "second signature: valid" in done.lines


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("approve", "pytest.ini", "--key", "k", "--identity", "a@b"), "pytest.ini: is no plan that can be approved"),
        (("approve", "nowhere", "--key", "k", "--identity", "a@b"), "the plan, nowhere, cannot be read"),
        (("plan", SIMULATED, "--no-connect", "--json", "no/such/folder"), "--pveha-plan-json"),
        (("plan", "nowhere.yml"), "nowhere.yml: there is no such file"),
    ],
    ids=lambda value: "",
)
def test_what_cannot_be_used(project: Shell, words: tuple[object, ...], message: str) -> None:
    """One line that says what is wrong, exit code 4."""
    done = project.pveha(*words)
    assert done.code == 4, done.out + done.err
    assert message in done.err + done.out


@pytest.mark.slow
def test_a_key_that_cannot_sign(project: Shell) -> None:
    """It is named, with what to do."""
    planned(project, SIMULATED, "--no-connect")
    sshsig.throwaway_key(project.place / "open", "open")
    (project.place / "open").chmod(0o644)
    done = project.pveha("approve", "plan.json", "--key", "open", "--identity", "a@b")
    assert done.code == 4
    assert "others can read it" in done.err
    assert not (project.place / "plan.json.approval").exists()


@pytest.mark.slow
def test_no_planted_defect_needs_a_test_that_the_default_scope_leaves_out(shell: Shell) -> None:
    inventory = ROOT / "inventories" / "sim-hyperconverged.yml"
    shell.pveha("plan", inventory, "--no-connect", "--json", "plan.json", "--", "-m", "repeats")
    left_out = {test["id"] for test in json.loads((shell.place / "plan.json").read_text())["tests"]}
    assert "suites/upgrade/test_rolling.py::test_rolling_reboot" in left_out
    assert [name for name, defect in DEFECTS.items() if {one.test for one in defect.catches} <= left_out] == []
