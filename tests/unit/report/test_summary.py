"""What a reader needs to know of a run in ten seconds."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest
import report_samples as samples

from pytest_pveha.judge.registry import MEASURES
from pytest_pveha.report import markdown
from pytest_pveha.report.findings import findings
from pytest_pveha.report.html import render
from pytest_pveha.report.summary import KeyFigure, Summary, figures, summarise
from pytest_pveha.report.terminal import summary_lines


def summary(verdict: dict[str, Any], **environment: Any) -> Summary:
    """The run in short, with the samples' guest names."""
    return summarise(verdict, {**samples.run()[2], **environment})


def headline(short: Summary, name: str) -> KeyFigure:
    (found,) = (each for each in short.headlines if name in each.name)
    return found


def failed(test: dict[str, Any], verdict: str, reason: str) -> None:
    """Let the test end with that reason, before it could claim anything."""
    test |= {"verdict": verdict, "reason": reason, "claims": []}


def test_who_ran_what_when() -> None:
    """Site, date, operator and change ticket are there; what the run doesn't know is empty."""
    short = summary(samples.run()[0], ticket="CHG-7")
    assert (short.site, short.date, short.took) == ("sim-3node", "2 January 2026, 08:00:00 UTC", "41 min 12 s")
    assert (short.operator, short.ticket) == ("Jo Fischer", "CHG-7")
    assert summarise(samples.run()[0], {}).ticket == ""


@pytest.mark.parametrize(
    ("word", "compared", "differences", "said"),
    [
        ("accepted", True, [], "as it was found"),
        ("accepted", True, ["pve1: off"], "not as it was found"),
        ("dirty", True, [], "not as it was found"),
        ("not proven", False, [], "not checked"),
    ],
)
def test_how_the_site_was_left(word: str, *, compared: bool, differences: list[str], said: str) -> None:
    """The first screen and the ticket's page call the site unchanged only if the run compared it."""
    verdict, _, environment = samples.run()
    verdict |= {"verdict": word, "left": {"compared": compared, "differences": differences, "surroundings": []}}
    assert f"<dt>Site afterwards</dt><dd>{said}</dd>" in render(verdict, [], environment)
    assert f"- Site afterwards: {said}\n" in markdown.page(summary(verdict))


def test_the_report_does_not_vouch_for_its_own_signature() -> None:
    """It is written before the seal, so it only names who should sign."""
    verdict, _, _ = samples.run()
    assert summary(verdict, signer="jo@example.org").signature == "expected from jo@example.org"
    assert summary(verdict, signer=None).signature == "none"


def test_an_accepted_run_says_how_much_of_it_there_was() -> None:
    """The sentence counts the tests that passed and those that were left out."""
    assert summary(samples.run()[0]).sentence == "Both tests met their objectives; 1 test was left out."


def test_an_inconclusive_value_is_told_by_its_bounds() -> None:
    """Its middle would seem to meet the objective."""
    verdict = samples.run(rejected=True)[0]
    (test,) = (test for test in verdict["tests"] if test["verdict"] == "rejected")
    claim = test["claims"][0] | {"value": 230.0, "low": 200.0, "high": 260.0}
    claim |= {"op": "at_most", "verdict": "inconclusive"}
    test |= {"verdict": "inconclusive", "claims": [claim], "reason": f"recovery_time of {claim['subject']} is 230 s"}
    verdict["verdict"] = "inconclusive"
    assert summary(verdict).sentence.endswith(" 3 min 20 s to 4 min 20 s, objective at most 4 min.")


def test_a_rejected_run_names_the_cause_in_words_and_figures() -> None:
    """The cause is the worst claim of the measure that failed first, with the guest's name and readable units."""
    short = summary(samples.run(rejected=True)[0])
    assert short.sentence == "1 of 2 tests failed: recovery time of mail more than 10 min, objective at most 4 min."


def test_a_missed_objective_has_its_own_remedy() -> None:
    """The first screen and the finding have the measure's remedy, unless something else failed first."""
    verdict, _, environment = samples.run(rejected=True)
    advice = MEASURES["recovery_time"].remedy
    assert summary(verdict).open[0].todo == advice
    assert f"{advice}. Then repeat the test." in [finding.remedy for finding in findings(verdict, environment)]
    (test,) = (test for test in verdict["tests"] if test["verdict"] == "rejected")
    test["reason"] = f"audit ceph found harm: HEALTH_ERR; {test['reason']}"
    assert summary(verdict).open[0].todo.startswith("Look up what happened")


def test_every_measure_has_a_remedy() -> None:
    """Only ``unmet`` has none, because it stands for any expectation."""
    assert [name for name, definition in MEASURES.items() if not definition.remedy] == ["unmet"]


def test_tests_that_fail_for_one_reason_share_a_cause() -> None:
    """Causes that differ only in numbers are one, and the most frequent comes first."""
    verdict, _, _ = samples.run(rejected=True)
    first, second = verdict["tests"][1:3]
    third = {**second, "id": "suites/x.py::test_x"}
    verdict["tests"].append(third)
    failed(first, "rejected", "audit ceph found harm: HEALTH_ERR; more")
    failed(second, "rejected", "node pve1 is fenced: not within 300 s; last seen: vm:101 is frozen; and 2 more")
    failed(third, "rejected", "node pve2 is fenced: not within 300 s; last seen: vm:102 is frozen")
    short = summary(verdict)
    assert [row.what for row in short.open[:2]] == [
        "In “power loss” and 1 more, 2 tests rejected: node pve1 is fenced: not within 5 min; "
        "last seen: db-1 is frozen",
        "In “power loss”, 1 test rejected: audit ceph found harm: HEALTH_ERR",
    ]
    assert short.sentence.startswith("3 of 3 tests failed: node pve1 is fenced: ")


def test_a_site_that_was_not_ready_was_not_broken() -> None:
    """If the gate refused, the sentence says that nothing was broken, and why."""
    check = {"title": "Every node has a watchdog", "answer": "no", "saw": "pve3 has none", "advice": "Load softdog."}
    verdict, _, _ = samples.run()
    verdict |= {"verdict": "rejected", "gate": {"verdict": "rejected", "checks": [check]}}
    failed(verdict["tests"][0], "rejected", "the site is not ready: Every node has a watchdog: pve3 has none")
    for test, reason in zip(
        verdict["tests"][1:3], ("did not run: the gate refused it", "the gate is shut"), strict=True
    ):
        failed(test, "not proven", reason)
        test["claims"] = []
    short = summary(verdict)
    assert short.sentence == (
        "Nothing was broken, because the site is not ready: Every node has a watchdog: pve3 has none."
    )
    assert (short.open[0].what, short.open[0].todo) == (
        "Not ready: Every node has a watchdog: pve3 has none",
        "Load softdog.",
    )


def test_an_interrupted_run_says_so() -> None:
    """The reason that holds for the whole run explains it, not the tests that didn't run."""
    verdict, _, _ = samples.run()
    verdict["verdict"] = "not proven"
    failed(verdict["tests"][2], "not proven", "did not run: the run was interrupted")
    verdict["not_proven"].append({"id": "run", "reason": "the run did not finish: SIGINT"})
    assert summary(verdict).sentence == "The run did not finish: SIGINT; 1 of 2 tests had ended by then."


def test_a_dirty_run_tells_first_what_to_heal() -> None:
    """What was left broken comes before anything else that is open."""
    verdict, _, _ = samples.run(rejected=True)
    verdict["verdict"] = "dirty"
    first = summary(verdict).open[0]
    assert first.what == "The site is not as it was found: HA rule pin: nodes=pve1 → absent"
    assert "pveha heal" in first.todo


def test_at_most_five_lines_are_open() -> None:
    """More gaps than five are counted in the last line, not dropped."""
    verdict, _, _ = samples.run()
    verdict["not_proven"] = [{"id": f"t{n}", "reason": f"not selected: because {n}"} for n in range(9)]
    found = summary(verdict).open
    assert len(found) == 5
    assert found[-1].what == "6 more open points"  # of nine reasons and the coverage, four are shown


def test_a_covering_run_says_what_it_left_out() -> None:
    """It names the faults that some nodes or guests never met, before lesser gaps."""
    verdict, _, _ = samples.run()
    verdict |= {"scope": "covering", "not_proven": [{"id": "lost_writes", "reason": "no canary"}]}
    assert summary(verdict).open[0].what == (
        "The scope covering tests each role, not each node and guest. "
        "1 of 2 combinations of fault and target were never proven, for power cut"
    )


def test_tests_of_a_later_night_need_no_other_command() -> None:
    """``--pveha-within`` goes on with them by itself."""
    verdict, _, _ = samples.run()
    verdict["not_proven"] = [{"id": "x", "reason": "not selected: it does not fit into 8 h; planned for run 2"}]
    assert summary(verdict).open[0].todo == "Repeat the same command in the next window"


def test_what_only_some_tests_measured_is_marked() -> None:
    """A measure that other tests have a value for is not listed as missing altogether."""
    verdict, _, _ = samples.run()
    verdict["not_proven"] = [{"id": name, "reason": "no canary"} for name in ("recovery_time", "lost_writes")]
    assert summary(verdict).open[0].what == "Not measured: recovery time (in some tests), lost writes"


def test_the_slowest_recovery_counts() -> None:
    """A headline shows the worst guest of all tests with that role, against its own objective."""
    short = summary(samples.run(rejected=True)[0])
    master, other = headline(short, "CRM master"), headline(short, "losing a node")
    assert (master.verdict, master.figure, master.objective) == ("accepted", "3 min 12 s", "at most 4 min")
    assert master.about == "registry.internal.example.org, the worst of 6"
    assert (other.verdict, other.figure, other.high, other.limit) == ("rejected", "more than 10 min", None, 240.0)


@pytest.mark.parametrize("name", ["losing a node", "lost or running twice"])
def test_a_test_that_ended_early_leaves_the_figure_open(name: str) -> None:
    """If a node was lost and the test failed before it measured, no other test's figure makes that good."""
    verdict, _, _ = samples.run()
    other = verdict["tests"][2]
    twice = samples.claim("cluster", 0, 0, 0, "accepted", measure="runs_on_two_nodes", unit="count", objective=0)
    other["claims"].append(twice)
    assert headline(summary(verdict), name).verdict == "accepted"
    verdict["tests"].append({**other, "id": f"{other['id']}x", "verdict": "rejected", "claims": [twice]})
    assert headline(summary(verdict), name).verdict == "inconclusive"


def test_guests_lost_and_guests_running_twice_are_named() -> None:
    """A guest that never answered again is lost; one that ran on two nodes ran twice."""
    verdict, _, _ = samples.run(rejected=True)
    verdict["tests"][1]["claims"].append(
        samples.claim("vm:101", 1, 1, 1, "rejected", measure="double_runs", unit="count", objective=0)
    )
    found = headline(summary(verdict), "lost or running twice")
    assert (found.verdict, found.figure, found.about) == ("rejected", "2", "mail lost; db-1 running twice")


def test_what_nobody_measured_is_not_proven() -> None:
    """A figure that no test measured says so, and is never shown as met."""
    short = summary(samples.run()[0])
    for name in ("Restore", "lost or running twice"):
        assert (headline(short, name).verdict, headline(short, name).figure) == ("not proven", "not measured")


def test_the_coverage_counts_what_is_missing() -> None:
    """Its line reads "not proven: 4 combinations", so the number must be that of the gaps."""
    verdict, _, _ = samples.run()
    verdict["coverage"]["of"] = 5
    found = headline(summary(verdict), "Coverage")
    assert (found.figure, found.verdict, found.about) == ("1 of 5", "not proven", "4 combinations of fault and target")


def test_no_text_can_move_the_cursor() -> None:
    """Control characters in names and reasons are spelled out."""
    verdict, _, _ = samples.run(rejected=True)
    failed(verdict["tests"][1], "rejected", "bad\x1b[2J")
    assert summarise(verdict, {"operator": "x\x1b"}).operator == "x\\x1b"
    assert summary(verdict).sentence.isprintable()


def comparison(before: dict[str, float], *rows: dict[str, Any], changes: Sequence[str] = ()) -> dict[str, Any]:
    """A comparison with run r0, which had these headline figures."""
    finished = "2026-01-02T09:00:00.000000Z"
    runs = [
        {"run": "r0", "finished": finished, "figures": before, "updates": []},
        {"run": "r1", "finished": finished, "figures": {}, "updates": ["Proxmox VE: 9.1.9 → 9.1.10"]},
    ]
    baseline = {"run": "r0", "finished": finished, "verdict": "accepted", "timers": 35.0}
    return {"baseline": baseline, "trend": runs, "rows": list(rows), "changes": list(changes), "runs": 1}


def slower(state: str, **changes: Any) -> dict[str, Any]:
    """A phase that took 26 s instead of 20 s."""
    row = {"of": "guest start", "state": state, "unit": "s", "before": 20.0, "now": 26.0, "percent": 30, "events": 2}
    return row | changes


def test_the_change_since_an_earlier_run() -> None:
    """Figures that both runs measured are compared; without an earlier run nothing is said."""
    verdict, _, _ = samples.run()
    assert {(each.change, each.trend) for each in summary(verdict).headlines} == {("", ())}
    before = figures(verdict)
    assert headline(summary(verdict, comparison=comparison(before)), "Coverage").change == "as on 2 January 2026"
    for test in verdict["tests"]:
        for claim in test["claims"]:
            if claim["measure"] == "recovery_time" and "crm-master" in test["id"]:
                claim |= {name: claim[name] + 12 for name in ("value", "low", "high")}
    verdict["coverage"]["proven"] = 2
    short = summary(verdict, comparison=comparison(before))
    master = headline(short, "CRM master")
    assert master.change == "12 s slower than on 2 January 2026, which Proxmox's timers can explain"
    assert [(point.value, point.updated) for point in master.trend] == [
        (before[master.name], False),
        (before[master.name] + 12, True),
    ]
    assert headline(short, "losing a node").change == "as on 2 January 2026"
    assert headline(short, "Coverage").change == "+1 proven since 2 January 2026"
    assert headline(short, "Restore").change == ""


def test_a_regression_names_phase_and_update() -> None:
    """On the terminal, for the ticket and on the first screen; at most two lines, however much has changed."""
    verdict, _, environment = samples.run()
    rows = [slower("worse"), *(slower("worse", of=f"phase {number}") for number in range(5)), slower("same")]
    changes = ["Proxmox VE: 9.1.9 → 9.1.10", *(f"package-{number}: 1 → 2" for number in range(9))]
    environment["comparison"] = comparison({}, *rows, changes=changes)
    said = "Worse than run r0 of 2 January 2026: guest start 26.0 s instead of 20.0 s (+30 %); "
    update = "Changed since then: Proxmox VE: 9.1.9 → 9.1.10; "
    worse, changed, last = summary_lines(verdict, environment)[-3:]
    assert (worse[: len(said)], changed.strip()[: len(update)]) == (said, update)
    assert last.startswith("verdict: ")
    assert said in markdown.page(summarise(verdict, environment))
    page = render(verdict, [], environment)
    assert said in page
    assert update in page
    assert page.count('class="first-trend"') == 0
    assert "Compared with run r0 of 2 January 2026</h2>" in page
    assert all(f"<li>{change}</li>" in page for change in changes)


def test_no_regression_is_one_line() -> None:
    """A run that is no worse says so, and says nothing of updates."""
    verdict, _, environment = samples.run()
    environment["comparison"] = comparison(figures(verdict), slower("same"), changes=["kernel: 1 → 2"])
    lines = summary_lines(verdict, environment)
    assert lines[-2] == "No worse than run r0 of 2 January 2026."
    assert not any("kernel" in line for line in lines)
    assert 'class="first-update"' in render(verdict, [], environment)


def test_a_dirty_run_without_a_comparison_says_what_was_not_healed() -> None:
    """If the site could not be compared, the reason for the whole run counts."""
    verdict, _, _ = samples.run()
    verdict |= {"verdict": "dirty", "left": {"compared": False, "differences": [], "surroundings": []}}
    verdict["not_proven"].append({"id": "run", "reason": "power-cut-1 was not healed"})
    assert summary(verdict).sentence == "The site is not as it was found: power-cut-1 was not healed."


def test_the_page_for_the_ticket() -> None:
    """It is Markdown in which names can't become markup, and has sentence, figures, gaps and questions."""
    verdict, _, environment = samples.run(rejected=True)
    environment["guests"]["vm:105"] = "mail|<b>*x*"
    text = markdown.page(summarise(verdict, {**environment, "ticket": "CHG-7"}))
    assert text.startswith("# High availability of sim-3node: rejected (simulated)\n\n1 of 2 tests failed: ")
    assert "- Change ticket: CHG-7\n" in text
    assert r"mail\|\<b\>\*x\*" in text
    assert "| The cluster survives the sudden loss of a node | rejected |\n" in text
    assert "\n- In “power loss”, 1 test rejected: " in text
