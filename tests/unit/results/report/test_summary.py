"""Page one of a run: Did it pass? What does that cover? What do I do next?"""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.judge import endings
from pytest_pveha.judge.registry import MEASURES
from pytest_pveha.judge.verdict import NOT_RUN, UNFINISHED
from pytest_pveha.results.report import junit, last_screen, markdown, result_texts
from pytest_pveha.results.report.badges import of_test
from pytest_pveha.results.report.causes import VerdictReason
from pytest_pveha.results.report.comparison_text import since
from pytest_pveha.results.report.findings import findings
from pytest_pveha.results.report.key_figures import KeyFigure, figures, key_figures
from pytest_pveha.results.report.not_attempted import gaps
from pytest_pveha.results.report.stored_run import StoredComparison, StoredRun
from pytest_pveha.results.report.summary import Summary, classics_passed, summarise
from pytest_pveha.results.report.terminal import summary_lines
from pytest_pveha.results.report.verdict_values import ClassicTest, read_test, read_verdict
from pytest_pveha.terms import left_out
from pytest_pveha.terms.completeness import AcceptanceCriterion, Completeness, Kind, NextStep, State
from pytest_pveha.terms.finding import Code
from pytest_pveha.terms.levels import OF_UPDATE, Levels
from pytest_pveha.terms.refusals import RUN_ENDED
from pytest_pveha.terms.verdicts import Outcome
from tests.support import report_samples as samples
from tests.support.report_samples import report_html
from tests.unit.results.report.test_html import Page

NO_CANARY = samples.found("no canary", "not proven")


def summary(verdict: dict[str, Any], **environment: Any) -> Summary:
    """The run in short, with the samples' guest names."""
    return summarise(StoredRun.read(verdict, {**samples.run()[2], **environment}))


def headline(verdict: dict[str, Any], name: str, **environment: Any) -> KeyFigure:
    (found,) = (
        each for each in key_figures(StoredRun.read(verdict, {**samples.run()[2], **environment})) if name in each.name
    )
    return found


def failed(test: dict[str, Any], verdict: str, *texts: str) -> None:
    """Let the test end with these findings, before it could claim anything."""
    test |= {**samples.ended(*(samples.found(text, verdict) for text in texts)), "claims": []}


def test_who_ran_what_when() -> None:
    """Site, date, operator and change ticket are there; what the run doesn't know is empty."""
    short = summary(samples.run()[0], ticket="CHG-7")
    assert short.subject == "High availability test of sim-3node"
    date = "2 January 2026, 08:00:00 UTC (virtual time)"
    assert list(short.facts.values())[:4] == [date, "41 min 12 s", "Jo Fischer", "CHG-7"]
    assert "Change ticket" not in summarise(StoredRun.read(samples.run()[0])).facts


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
    assert f"<dt>Cluster afterwards</dt><dd>{said}</dd>" in report_html(verdict, [], environment)
    assert f"- Cluster afterwards: {said}\n" in markdown.page(summary(verdict))


def test_the_report_does_not_vouch_for_its_own_signature() -> None:
    """It is written before the seal, so it only names who should sign."""
    verdict, _, _ = samples.run()
    assert summary(verdict, signer="jo@example.org").facts["Signature"] == "expected from jo@example.org"
    assert summary(verdict, signer=None).facts["Signature"] == "none"


def quick_run(**kind: bool) -> dict[str, Any]:
    """A run whose only test is the classic power cut of pve1, with vm:105 as a test guest."""
    verdict, _, _ = samples.run(**kind)
    verdict["tests"][2]["id"] = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"
    verdict["tests"][2]["scenario"] = "power-cut/one-node"
    del verdict["tests"][1]
    nodes = {"pve1": verdict["tests"][1]["verdict"], "pve2": "not proven", "pve3": "not proven"}
    stops = [{"guest": "vm:101", "crashes": 0, "restarts": 0, "migrations": 2, "complete": True}]
    return verdict | {"nodes": nodes, "stops": stops, "production": {"mode": "spare", "test_guests": ["vm:105"]}}


def test_tests_that_nobody_asked_for_are_no_blemish() -> None:
    verdict = samples.run()[0]
    assert summary(verdict).headline == "Accepted. Both tests passed."
    assert "not selected" not in report_html(verdict, [], {}).partition("</header>")[0]
    assert gaps(read_verdict(verdict)) == [
        "1 further test wasn't part of this run: the run keeps to the scope one-per-role. Run with --pveha-scope all."
    ]


def test_the_scope_is_that_of_the_site_if_its_other_runs_are_known() -> None:
    assert [fact[:2] for fact in summary(quick_run()).scope] == [
        ("Tests", "1 passed"),
        ("Nodes tested", "1 of 3"),
        ("Production", "no crash, 2 live migrations"),
    ]
    needs = [
        (Kind.NODE, "pve1", State.PROVEN),
        (Kind.NODE, "pve2", State.PROVEN),
        (Kind.NODE, "pve3", State.MISSING),
        (Kind.GUEST, "mail", State.MISSING),
    ]
    site = Completeness(tuple(AcceptanceCriterion(kind, name, name, state) for kind, name, state in needs), (), "")
    assert summary(quick_run(), completeness=site.to_json()).scope[1:3] == (
        ("Nodes tested", "2 of 3", "The numbers of nodes and guests include earlier runs. Not proven yet: pve3."),
        ("Guests proven to return", "0 of 1", "Not proven yet: mail."),
    )


@pytest.mark.parametrize(("rejected", "response"), [(False, "2 min 22 s"), (True, "not within 10 min")])
def test_the_timeline_goes_from_the_power_cut_to_the_rto(*, rejected: bool, response: str) -> None:
    timeline = summary(quick_run(rejected=rejected)).timeline
    assert [stage.time for stage in timeline.stages] == ["2 s", "1 min 2 s", "within 2 min 13 s", response, "4 min"]
    down = next(box for box in timeline.picture.boxes if box.look == "down")
    assert (down.x + down.width > timeline.picture.limits[0].x) == rejected


@pytest.mark.parametrize("of_test_guest", [False, True])
def test_the_timeline_says_if_a_test_guest_responded(*, of_test_guest: bool) -> None:
    verdict = quick_run()
    for test in verdict["tests"]:
        for claim in test["claims"]:
            claim["test_guest"] = of_test_guest
    assert ("test guest" in summary(verdict).timeline.stages[-2].name) is of_test_guest


def test_a_timeline_without_a_measured_response_does_not_invent_one() -> None:
    verdict = quick_run(rejected=True)
    failed(verdict["tests"][1], "rejected", "HA gave up")
    timeline = summary(verdict).timeline
    assert (timeline.stages[-1].time, [box.look for box in timeline.picture.boxes]) == ("not seen", ["step"])


def test_the_timeline_prints_a_wide_interval_as_a_range() -> None:
    verdict = quick_run()
    verdict["tests"][1]["phases"][1] |= {"start": 11.5, "low": 4.2, "high": 18.8}
    assert summary(verdict).timeline.stages[0] == ("The cluster notices the loss", "4.2 s to 18.8 s")


@pytest.mark.parametrize("rejected", [False, True])
def test_page_one_has_no_codes_roles_or_ids(*, rejected: bool) -> None:
    verdict = quick_run(rejected=rejected)
    verdict["tests"][0] |= samples.ended(Code("slow-boot", "{subject} boots slowly", "buy an SSD", "warning")("vm:101"))
    text = Page(re.search("<header.*</header>", report_html(verdict, [], samples.run()[2]), re.DOTALL)[0]).words()
    assert "db-1 boots slowly" in text
    assert re.findall(r"vm:\d|other-1|slow-boot|test_|partial|shown|7f3a90c2d1", text) == []


def test_there_are_five_words_for_a_result() -> None:
    stored = ("accepted", "rejected", "dirty", "inconclusive", "invalid", "not proven", "not applicable", "waived")
    stored += ("shown in part", "not shown", "not tested", "stale", "warning")
    assert {*map(result_texts.word, stored)} == {"proven", "not proven yet", "can't tell", "failed", "not applicable"}
    assert [one for one in stored if result_texts.word(one) == result_texts.PROVEN] == ["accepted"]


def test_a_missed_objective_is_proven_nowhere_even_if_it_is_only_a_warning() -> None:
    verdict = quick_run()
    test = verdict["tests"][1]
    test["claims"][0] |= {"value": 300.0, "low": 299.0, "high": 301.0, "verdict": "warning"}
    short = summary(verdict)
    said = {
        result_texts.word_of_test(read_test(test)),
        dict(junit.properties(read_test(test), simulated=True))[junit.RESULT],
    }
    assert (said, short.scope[0].value) == ({result_texts.OPEN}, "1 not passed yet")
    assert of_test(read_test(test)).text == "not passed yet"


def test_no_classic_test_has_passed_if_none_ran() -> None:
    rows = [ClassicTest("reboot", "", outcome, outcome) for outcome in (Outcome.WAIVED, Outcome.NOT_APPLICABLE)]
    assert "passed" not in classics_passed(rows, None, [], test_guests=False)


def test_test_guests_are_the_method_only_if_they_were_measured() -> None:
    verdict = quick_run()
    assert summary(verdict).sentence == "The only test passed, measured with test guests."
    verdict["production"]["test_guests"] = ["vm:9100"]
    assert summary(verdict).sentence == "The only test passed."


def test_a_rejected_run_names_the_worst_miss() -> None:
    """The cause is the worst finding of the measure that failed first, with the guest's name and its own remedy."""
    verdict, _, environment = samples.run(rejected=True)
    lost = verdict["tests"][2]["findings"][1]
    short = summary(verdict)
    assert short.sentence == f"The test “power loss” failed. {lost['headline'].replace('vm:105', 'mail')}."
    assert short.causes[0].details == "It also concerns web-2 (vm:104)."
    assert list(short.remedies()) == [("", f"{MEASURES['recovery_time'].remedy}.")]
    assert f"{lost['remedy']}." in [finding.remedy for finding in findings(StoredRun.read(verdict, environment))]


@pytest.mark.parametrize("kind", ["vm:", ""])
@pytest.mark.parametrize(("vmid", "kept"), [(101, True), (105, False)])
def test_no_remedy_is_a_command_for_a_test_guest_that_is_gone(kind: str, vmid: int, *, kept: bool) -> None:
    verdict = quick_run(rejected=True)
    verdict["tests"][1] |= samples.ended(
        samples.found(f"vm:{vmid} is lost", remedy=f"Run `ha-manager set {kind}{vmid}`")
    )
    (cause,) = summary(verdict).causes
    assert (cause.sentence, "ha-manager" in cause.remedy) == (
        "db-1 is lost." if kept else "A test guest is lost.",
        kept,
    )


def test_a_test_that_a_failure_has_cancelled_is_no_cause_on_page_one() -> None:
    verdict, _, _ = samples.run(rejected=True)
    failed(verdict["tests"][1], "not proven", "the run has ended (see power_loss[other-1])")
    short = summary(verdict)
    assert (len(list(short.remedies())), short.causes[1].sentence) == (1, "The run has ended (see “power loss”).")


def test_warnings_are_shown_everywhere_and_each_once() -> None:
    verdict, timelines, environment = samples.run()
    slow = Code("slow-boot", "{subject} boots slowly", "buy an SSD", "warning")
    for test in verdict["tests"][1:3]:
        test |= samples.ended(slow("vm:101"), slow("vm:102"))
    short = summarise(StoredRun.read(verdict, environment))
    assert (short.title, short.causes) == ("Accepted", ())
    assert short.notes == ("Warning: db-1 boots slowly. There is a similar one for db-2.",)
    terminal = "\n".join(summary_lines(StoredRun.read(verdict, environment)))
    assert "[slow-boot] db-1 (vm:101) boots slowly (and 1 more like it). Buy an SSD." in terminal
    for text in (
        report_html(verdict, timelines, environment).partition("</header>")[0],
        markdown.page(short),
        terminal,
    ):
        assert text.count("boots slowly") == 1


def test_a_changed_level_is_shown_with_its_reason() -> None:
    verdict, timelines, environment = samples.run()
    verdict["levels"] = [{"code": "relapses", "level": "warning", "reason": "our guests reboot <twice>"}]
    assert "our guests reboot &lt;twice&gt;" in report_html(verdict, timelines, environment)
    assert "our guests reboot <twice>" in "\n".join(summary_lines(StoredRun.read(verdict, environment)))


def test_a_refused_update_does_not_blame_the_inventory_for_its_own_level() -> None:
    verdict, _, _ = samples.run()
    verdict["levels"] = Levels(OF_UPDATE).to_json()
    assert summary(verdict).notes
    verdict["tests"][-1]["id"] = "pytest_pveha/suites/upgrade/update_steps.py::test_update_of_one_node[pve1]"
    assert not summary(verdict).notes


def test_a_gate_that_refused_only_some_faults_is_the_cause() -> None:
    """The other tests ran and were accepted."""
    verdict, _, _ = samples.run()
    verdict |= {"verdict": "rejected", "gate": {"verdict": "rejected", "checks": []}}
    verdict["tests"][0] |= samples.ended(samples.found("ct:7 has a local mount"))
    assert summary(verdict).sentence == "The cluster is not ready for every fault. ct:7 has a local mount."


def test_tests_that_fail_for_one_reason_share_a_cause() -> None:
    """Causes that differ only in numbers are one, and the most frequent comes first."""
    verdict, _, _ = samples.run(rejected=True)
    first, second = verdict["tests"][1:3]
    third = {**second, "id": "suites/x.py::test_x"}
    verdict["tests"].append(third)
    failed(first, "rejected", "Ceph is down", "more")
    failed(second, "rejected", "pve1 was not fenced, and vm:101 is frozen", "more")
    failed(third, "rejected", "pve2 was not fenced, and vm:102 is frozen")
    short = summary(verdict)
    assert short.sentence == "The test “power loss” and 2 other tests failed. pve1 was not fenced, and db-1 is frozen."
    assert short.causes[0].label == "Power loss (and 1 more): "
    assert list(short.remedies()) == [("", "Look."), ("Power loss: Ceph is down.", "Look.")]


def test_a_site_that_was_not_ready_was_not_broken() -> None:
    """If the gate refused, the sentence says that nothing was broken, and why."""
    verdict, _, _ = samples.run()
    verdict |= {"verdict": "rejected", "gate": {"verdict": "rejected", "checks": []}}
    verdict["tests"][0] |= samples.ended(samples.found("pve3 has no watchdog", remedy="Load softdog"))
    for test in verdict["tests"][1:3]:
        failed(test, "not proven", "the gate is shut")
    short = summary(verdict)
    assert short.sentence == "Nothing was broken, because the cluster is not ready. pve3 has no watchdog."
    assert next(short.remedies()) == ("", "Load softdog.")


def test_an_interrupted_run_says_so() -> None:
    """The reason that holds for the whole run explains it, not the tests that didn't run."""
    verdict, _, _ = samples.run()
    verdict["verdict"] = "not proven"
    verdict["tests"][2] |= {**samples.ended(NOT_RUN(why="the run was interrupted")), "claims": []}
    verdict["not_proven"].append(samples.unproven("run", UNFINISHED(why="SIGINT")))
    assert summary(verdict).sentence.endswith("SIGINT. 1 of 2 tests had ended by then.")
    verdict["tests"].append({**verdict["tests"][1], "id": "suites/test_a.py::test_refused", "verdict": "not proven"})
    assert summary(verdict).sentence.endswith("1 of 3 tests had ended by then, and 1 more couldn't run.")
    verdict["tests"].pop()


def test_a_dirty_run_tells_first_what_to_heal() -> None:
    """What was left broken comes before anything else that is open."""
    verdict, _, _ = samples.run(rejected=True)
    verdict["verdict"] = "dirty"
    short = summary(verdict)
    assert short.headline == "Needs repair. The cluster is not as it was found. HA rule pin: nodes=pve1 → absent."
    assert "pveha heal" in next(short.remedies())[1]


def test_tests_of_a_later_night_need_no_other_command() -> None:
    """``--pveha-within`` goes on with them by itself."""
    verdict, _, _ = samples.run()
    verdict["not_proven"] = [samples.not_selected("x", left_out.LATER(within="8 h", number=2))]
    assert gaps(read_verdict(verdict))[0].endswith(f"{left_out.LATER.remedy}.")


def test_what_only_some_tests_measured_is_marked() -> None:
    """A measure that other tests have a value for is not listed as missing altogether."""
    verdict, _, _ = samples.run()
    verdict["not_proven"] = [samples.unproven(name, NO_CANARY) for name in ("recovery_time", "lost_writes")]
    assert gaps(read_verdict(verdict)) == ["Not measured: recovery time (in some tests); lost writes."]


def test_the_slowest_recovery_counts() -> None:
    """A headline shows the worst guest of all tests with that role, against its own objective."""
    verdict = samples.run(rejected=True)[0]
    master = headline(verdict, "CRM master")
    other = headline(verdict, "losing a node")
    assert (master.verdict, master.figure, master.objective) == ("accepted", "3 min 12 s", "at most 4 min")
    assert master.about == "registry.internal.example.org, the worst of 6"
    assert (other.verdict, other.figure) == ("rejected", "more than 10 min")


@pytest.mark.parametrize("name", ["losing a node", "lost or running twice"])
def test_a_test_that_ended_early_leaves_the_figure_open(name: str) -> None:
    """If a node was lost and the test failed before it measured, no other test's figure makes that good."""
    verdict, _, _ = samples.run()
    other = verdict["tests"][2]
    twice = samples.claim("cluster", 0, 0, 0, "accepted", measure="runs_on_two_nodes", unit="count", objective=0)
    other["claims"].append(twice)
    assert headline(verdict, name).verdict == "accepted"
    verdict["tests"].append({**other, "id": f"{other['id']}x", "verdict": "rejected", "claims": [twice]})
    assert headline(verdict, name).verdict == "inconclusive"


def test_guests_lost_and_guests_running_twice_are_named() -> None:
    """A guest that never answered again is lost; one that ran on two nodes ran twice."""
    verdict, _, _ = samples.run(rejected=True)
    verdict["tests"][1]["claims"].append(
        samples.claim("vm:101", 1, 1, 1, "rejected", measure="double_runs", unit="count", objective=0)
    )
    found = headline(verdict, "lost or running twice")
    assert (found.verdict, found.figure, found.about) == ("rejected", "2", "mail lost; db-1 running twice")


def test_what_nobody_measured_has_no_figure() -> None:
    names = [one.name for one in key_figures(StoredRun.read(samples.run()[0]))]
    assert names == ["Recovery after losing a node", "Recovery after losing the CRM master"]


def test_no_text_can_move_the_cursor() -> None:
    """Control characters in names and reasons are spelled out."""
    verdict, _, _ = samples.run(rejected=True)
    failed(verdict["tests"][1], "rejected", "bad\x1b[2J")
    assert summarise(StoredRun.read(verdict, {"operator": "x\x1b"})).facts["Operator"] == "x\\x1b"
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
    assert {(each.change, each.trend) for each in key_figures(StoredRun.read(verdict))} == {("", ())}
    before = figures(read_verdict(verdict))
    assert headline(verdict, "CRM master", comparison=comparison(before)).change == "as on 2 January 2026"
    for test in verdict["tests"]:
        for claim in test["claims"]:
            if claim["measure"] == "recovery_time" and "crm-master" in test["id"]:
                claim |= {name: claim[name] + 12 for name in ("value", "low", "high")}
    master = headline(verdict, "CRM master", comparison=comparison(before))
    assert master.change == "12 s slower than on 2 January 2026, which Proxmox's timers can explain"
    assert [(point.value, bool(point.updates)) for point in master.trend] == [
        (before[master.name], False),
        (before[master.name] + 12, True),
    ]
    assert headline(verdict, "losing a node", comparison=comparison(before)).change == "as on 2 January 2026"


def test_a_regression_names_phase_and_update() -> None:
    """On the terminal, for the ticket and on the first screen; at most two lines, however much has changed."""
    verdict, _, environment = samples.run()
    rows = [slower("worse"), *(slower("worse", of=f"phase {number}") for number in range(5)), slower("same")]
    changes = ["Proxmox VE: 9.1.9 → 9.1.10", *(f"package-{number}: 1 → 2" for number in range(9))]
    environment["comparison"] = comparison({}, *rows, changes=changes)
    said = "Worse than run r0 of 2 January 2026: guest start 26.0 s instead of 20.0 s (+30 %); "
    update = "Changed since then: Proxmox VE: 9.1.9 → 9.1.10; "
    worse, changed, _, _, last = summary_lines(StoredRun.read(verdict, environment))[-5:]
    assert (worse[: len(said)], changed.strip()[: len(update)]) == (said, update)
    assert last.startswith("verdict: ")
    assert said in markdown.page(summarise(StoredRun.read(verdict, environment)))
    page = report_html(verdict, [], environment)
    assert said in page
    assert page.count('class="first-trend"') == 0
    assert "Compared with run r0 of 2 January 2026</h2>" in page
    assert all(f"<li>{change}</li>" in page for change in changes)


@pytest.mark.parametrize("state", ["same", "better", "watch"])
@pytest.mark.parametrize("verdict", ["rejected", "dirty", "inconclusive"])
def test_only_an_accepted_run_is_called_no_worse(verdict: str, state: str) -> None:
    stored = comparison({}, slower(state), slower("missing", of="restore"), changes=["kernel: 1 → 2"])
    told = since(StoredComparison.from_json(stored), verdict)
    assert told is not None
    assert not told.sentence.startswith(("No worse", "Better"))
    assert "guest start" in told.sentence
    assert "kernel" in told.changes


def test_no_regression_is_one_line() -> None:
    """A run that is no worse says so, and says nothing of updates."""
    verdict, _, environment = samples.run()
    environment["comparison"] = comparison(figures(read_verdict(verdict)), slower("same"), changes=["kernel: 1 → 2"])
    lines = summary_lines(StoredRun.read(verdict, environment))
    assert lines[-4] == "No worse than run r0 of 2 January 2026 in 1 of 1 figures (guest start)."
    assert not any("kernel" in line for line in lines)
    assert 'class="first-update"' in report_html(verdict, [], environment)


def test_a_dirty_run_without_a_comparison_says_what_was_not_healed() -> None:
    """If the site could not be compared, the reason for the whole run counts."""
    verdict, _, _ = samples.run()
    verdict |= {"verdict": "dirty", "left": {"compared": False, "differences": [], "surroundings": []}}
    verdict["not_proven"].append(samples.unproven("run", endings.DIRTY(message="power-cut-1 was not healed")))
    assert summary(verdict).sentence == "The cluster is not as it was found. power-cut-1 was not healed."


def test_the_page_for_the_ticket() -> None:
    """It is Markdown in which names can't become markup, and has sentence, figures, gaps and questions."""
    verdict, _, environment = samples.run(rejected=True)
    environment["guests"]["vm:105"] = "mail|<b>*x*"
    text = markdown.page(summarise(StoredRun.read(verdict, {**environment, "ticket": "CHG-7"})))
    assert text.startswith("# Rejected: High availability test of sim-3node\n\n**mail")
    assert "\n\nThe test “power loss” failed. " in text
    assert "- Change ticket: CHG-7\n" in text
    assert r"mail\|\<b\>\*x\*" in text
    assert "## What does that cover?\n\n- Tests: 1 passed, 1 failed.\n" in text
    assert f"## What do I do next?\n\n- {MEASURES['recovery_time'].remedy}.\n" in text


def test_the_command_for_the_remaining_tests_replaces_the_advice_to_run_again() -> None:
    cut_off = VerdictReason("not proven", (), "The run was cut off.", "Run “pveha heal”, then run again.")
    page = replace(summary(samples.run()[0]), causes=(cut_off,), steps=())
    assert list(page.remedies()) == [(cut_off.sentence, cut_off.remedy)]
    step = NextStep("Continue with the tests that are left:", ("pytest --pveha-continue=RUN",))
    assert list(replace(page, steps=(step,)).remedies()) == [(cut_off.sentence, "")]


def test_a_stopped_run_names_one_next_step() -> None:
    """The run, the test that it stopped and the later tests all leave that to the step with the command."""
    verdict, _, environment = samples.run()
    why = "somebody typed `pveha stop`"
    stopped = endings._BY_ERROR["StopAsked"](message=why)
    later = RUN_ENDED()
    assert stopped.remedy == later.remedy  # the terminal prints these as each test ends
    tests = [test for test in verdict["tests"] if "::" in test["id"]]
    for test, finding in zip(tests, (stopped, later), strict=True):
        test |= {**samples.ended(finding), "claims": []}
    verdict |= {"verdict": "not proven", "not_proven": [samples.unproven("run", UNFINISHED(why=why))]}
    assert [bool(cause.remedy) for cause in summary(verdict, next=[]).causes] == [True] * 3

    step = {"text": "Continue with the 2 tests that are left:", "commands": ["pytest --pveha-continue=RUN"]}
    lines = summary_lines(StoredRun.read(verdict, {**environment, "next": [step]}))
    assert [line for line in lines if re.search("Continue|Run again", line)] == [f"next:    {step['text']}"]


def test_the_last_screen_says_what_only_an_earlier_run_has_proven() -> None:
    row = result_texts.ResultRow("Failover and failback", result_texts.PROVEN, note=result_texts.BY_EARLIER_RUN)
    rows, *_ = last_screen.measured(replace(summary(quick_run()), results=(row,)))
    assert [line.text for line in rows.lines] == ["passed  Failover and failback: by an earlier run"]


@pytest.mark.parametrize(("first", "is_told"), [("rejected", False), ("inconclusive", True)])
def test_that_a_rejection_has_ended_the_run_is_no_second_cause(first: str, *, is_told: bool) -> None:
    verdict, _, _ = samples.run()
    failing, later = (test for test in verdict["tests"] if "::" in test["id"])
    failed(failing, first, "HA gave up")
    later |= {**samples.ended(RUN_ENDED()), "claims": []}
    assert bool(list(last_screen.causes(summary({**verdict, "verdict": first})))) is is_told
