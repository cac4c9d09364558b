"""What the judge makes of a power cut whose BMC is late, or whose node boots slowly."""

import pytest

from pytest_pveha.judge import fault_findings
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.measures.durations import judge_recovery_time
from pytest_pveha.judge.measures.resets import judge_power_spread
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.logbook.kinds import FaultFired
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, ns, samples, seen, without


def power_cut(*entries: Entry) -> TestFacts:
    """Return a test that has cut the power of pve1 at 0 s, with only these observations."""
    test = gather(chained([*without(without(accepted_run(), "samples"), "seen"), *entries])).tests[TEST]
    test.faults[0].means = "bmc"
    return test


def test_the_nodes_last_answer_bounds_a_cut_that_the_bmc_has_timed() -> None:
    test = power_cut(
        samples("node:pve1", "good", -20, -0.1),
        samples("node:pve1", "bad", 0, 200),
        samples("tcp:vm:101", "good", -20, -0.1),
        samples("tcp:vm:101", "bad", 8, 130.9),
        samples("tcp:vm:101", "good", 131, 200),
    )
    test.faults[0].effect_low, test.faults[0].effect_high = ns(6.5), ns(7)
    measured = judge_recovery_time(test, "vm:101", {})
    assert measured.low <= 131 <= measured.high


def test_a_late_bmc_does_not_spread_the_loss_of_a_room() -> None:
    test = power_cut(
        seen("answering/pve1", "yes", "no", 0, 0.5),
        seen("answering/pve2", "yes", "no", 1, 1.5),
        seen("chassis/pve1", "on", "off", 0, 1),
        seen("chassis/pve2", "on", "off", 60, 61),
    )
    measured = judge_power_spread(test, "", {"nodes": ["pve1", "pve2"]})
    assert (measured.low, measured.high) == (0.5, 1.5)


@pytest.mark.parametrize(("acted", "codes"), [(199, ["undone-unasked"]), (250, [])])
def test_a_dead_man_may_act_while_the_node_boots(acted: int, codes: list[str]) -> None:
    test = power_cut()
    fault = test.faults[0]
    fault.heal_at, fault.healed_at = ns(200), ns(400)
    fault.fired.append(FaultFired(fault.fault, ["pve2"], ns(acted), ns(acted + 2)))
    assert [finding.code for finding in fault_findings.of_dead_men(test)] == codes


@pytest.mark.parametrize(("osds_in", "found"), [("4", [("osds-marked-out", "warning")]), ("7", [])])
def test_osds_that_are_marked_out_during_a_long_boot_warn(osds_in: str, found: list[tuple[str, str]]) -> None:
    test = power_cut(seen("ceph/in", "6", osds_in, 620, 622))
    assert [(finding.code, finding.level) for finding in fault_findings.of_long_absence(test)] == found
