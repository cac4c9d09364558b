"""When a run reports that a lost node's guests ran again."""

from tests.support.whole_run import Outcome


def running(outcome: Outcome, role: str) -> float:
    """Seconds from the fault to the guests' processes running elsewhere, as reported in the phases."""
    (phase,) = (phase for phase in outcome.test(role)["phases"] if phase["name"] == "running")
    return float(phase["start"])
