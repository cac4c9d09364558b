"""Which of a guest's services a boot must bring back, by what starts them."""

import pytest

from pytest_pveha.handles.guests.agent import Inside, ProgramResult
from pytest_pveha.observe.offers import Offer, read_offer
from tests.support.fake_site import NOW, fake, fake_observer
from tests.unit.observe.test_started_by_hand import GREP

PORT = 8443
PROC_NET = f"""\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:{PORT:04X} 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 77 1
"""


def offered(replies: dict[str, str], *, is_windows: bool) -> Offer:
    def run(words: tuple[str, ...]) -> ProgramResult:
        return ProgramResult(0, replies.get(" ".join(words[:2]), ""), "", NOW, NOW)

    inside = fake(Inside, sid="vm:1", node="n1", run=run, is_windows=is_windows)  # type: ignore[type-abstract]
    return read_offer(fake_observer(inside=lambda sid, node: inside), "vm:1", "n1")


@pytest.mark.parametrize(
    ("state", "timer", "is_awaited"),
    [
        ("static", "TimersMonotonic={ OnBootUSec=4min ; next_elapse=0 }", True),
        ("static", "TimersMonotonic={ OnStartupUSec=1min ; next_elapse=0 }", True),
        ("static", "TimersMonotonic={ OnUnitActiveUSec=1d ; next_elapse=0 }", False),
        ("static", "", False),
        ("enabled", "", True),
    ],
)
def test_the_port_of_a_timers_service_is_awaited_if_a_boot_starts_it(state: str, timer: str, is_awaited: bool) -> None:
    replies = {
        "grep -hE": PROC_NET,
        "/bin/sh -c": f"tcp LISTEN 0 128 *:{PORT} *:* ino:77 sk:1 cgroup:/system.slice/app.service <->\n{GREP}",
        "systemctl list-units": "app.service loaded active running App\napp.timer loaded active running App\n",
        "systemctl show": (
            f"Id=app.service\nUnitFileState={state}\nTriggeredBy=app.timer\n\n"
            f"{timer}\nId=app.timer\nUnitFileState=enabled\nWantedBy=timers.target\n"
        ),
    }
    offer = offered(replies, is_windows=False)
    assert (PORT in offer.ports, "app.service" in offer.unsure_units) == (is_awaited, is_awaited)
    assert not offer.not_enabled


@pytest.mark.parametrize(
    ("listed", "is_awaited", "must_run"),
    [
        ("MSSQL$SQL_2019|Running|Auto|40|False|False", True, True),
        ("VendorSync_3fa21|Running|Auto|40|False|False\r\nsession|40", False, False),
        ("Ledger|Stopped|Manual|0|False|False\r\nsession|40", True, False),
        ("CDPUserSvc_3fa21|Running|Auto|40|False|True", False, False),
        ("Ledger|Running|Auto|40|True|False", True, False),
        ("Ledger|Running|Manual|40|True|False", False, False),
        ("WinRM|Running|Auto|40|True|True", True, False),
        ("DoSvc|Running|Auto|40|True|True", False, False),
    ],
)
def test_the_port_of_a_windows_service_is_awaited_if_a_boot_starts_it(
    listed: str, is_awaited: bool, must_run: bool
) -> None:
    replies = {
        "powershell -NoProfile": f"service|{listed}\r\n",
        "netstat -ano": f"  TCP    0.0.0.0:{PORT}    0.0.0.0:0    LISTENING    40\r\n",
    }
    offer = offered(replies, is_windows=True)
    assert (PORT in offer.ports, bool(offer.units)) == (is_awaited, must_run)


@pytest.mark.parametrize(
    ("listed", "stays_down"),
    [
        ("Ledger|Running|Manual|40|False|False", True),
        ("Ledger|Running|Auto|40|False|False", False),
        ("Ledger|Running|Auto|40|True|False", False),
        ("TermService|Running|Manual|40|False|True", False),
    ],
)
def test_no_boot_opens_the_port_of_a_vendors_manual_service(listed: str, stays_down: bool) -> None:
    replies = {
        "powershell -NoProfile": f"service|{listed}\r\n",
        "netstat -ano": f"  TCP    0.0.0.0:{PORT}    0.0.0.0:0    LISTENING    40\r\n",
    }
    assert offered(replies, is_windows=True).would_stay_down == ({f"port {PORT}"} if stays_down else set())
