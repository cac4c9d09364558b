"""How a boot ended, by the last lines of its journal. The lines were recorded on a PVE 9.2 control plane."""

import pytest

from pytest_pveha.handles.node import JournalLine
from pytest_pveha.observe.logs.shutdowns import ending

RUNNING = ("systemd-journald: Journal started", "pve-ha-lrm: starting server", "pve-ha-lrm: watchdog active")
ASKED = "pve-ha-lrm: got shutdown request with shutdown policy 'conditional'"
LRM_ENDS = "pve-ha-lrm: server stopped"
CLOSED = "systemd-journald: Journal stopped"
BITTEN = "watchdog-mux: client (PID 491) watchdog expired - disable watchdog updates"


@pytest.mark.parametrize(
    ("lines", "how"),
    [
        pytest.param((*RUNNING, ASKED, LRM_ENDS, "watchdog-mux: clean exit", CLOSED), "clean", id="reboot"),
        pytest.param((*RUNNING, LRM_ENDS, CLOSED), "clean", id="HA was stopped first"),
        pytest.param((*RUNNING, ASKED, LRM_ENDS), "clean", id="the last lines are lost"),
        pytest.param(RUNNING, "reset", id="power cut"),
        pytest.param((*RUNNING, LRM_ENDS, CLOSED, *RUNNING), "reset", id="power cut after restarts of both"),
        pytest.param((*RUNNING, ASKED, BITTEN), "reset", id="watchdog during the shutdown"),
        pytest.param((*RUNNING, LRM_ENDS, *RUNNING, ASKED), "unknown", id="it ends during the shutdown"),
        pytest.param((), "unknown", id="no journal"),
    ],
)
def test_only_a_finished_shutdown_is_clean(lines: tuple[str, ...], how: str) -> None:
    assert ending([JournalLine(0.0, *line.split(": ", 1)) for line in lines])[0] == how
