"""Whether the record has a guest's boot, so that a due run needn't restart the guest."""

from collections.abc import Sequence
from typing import Final

from pytest_pveha.acceptance.counting.expiry import EARLY
from pytest_pveha.acceptance.new_services import new_services
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.stored_come_back import InTime
from pytest_pveha.terms.boot_settings import changed_settings

_RECENT: Final = 0.25
"""The part of the interval for which a boot spares its VM a restart.

An older one is timed again while its node is emptied anyway, because it might expire before that node's next turn.
"""


def timed_in(site: Evidence, sid: str) -> SourceRun | None:
    """Return the newest run that timed the guest's boot."""
    return next((run for run in reversed(site.runs) if sid in run.entry.times.boots), None)


def lacked_alone(site: Evidence, sid: str) -> Sequence[str]:
    """Return the services without which the guest's newest restored copy came up, also one of version 0.7."""
    for run in reversed(site.runs):
        boot = run.entry.times.boots.get(sid)
        if boot is not None and boot.lacked_alone is not None:
            return () if site.is_another_guest(sid, run) else boot.lacked_alone
    return ()


def has_boot(site: Evidence, sid: str) -> bool:
    """Return whether the guest's boot is timed, and nothing asks for timing it again."""
    timed = timed_in(site, sid)
    answer = site.answers.get(sid)
    if timed is None or answer is None or site.is_another_guest(sid, timed):
        return False
    if site.now >= timed.began + site.interval * _RECENT:
        return False
    if site.setback_since(sid, timed) or site.changed_hardware(sid, timed.entry.times.boots[sid].settings):
        return False
    return _is_fast_enough(answer.forecast) and not new_services(site, sid)


def had_boot(site: Evidence, sid: str, run: SourceRun) -> bool:
    """Return whether an earlier boot may have spared the VM its restart in that run, which then didn't time it."""
    timed = timed_in(site, sid)
    forecast = run.forecasts.get(sid)
    if sid not in site.inventory.may_restart or timed is None or forecast is None:
        return False
    if timed.folder >= run.folder or run.began >= timed.began + site.interval * EARLY:
        return False
    had_a_setback = site.setback_since(sid, timed) and not site.setback_since(sid, run)
    if had_a_setback or changed_settings(timed.entry.times.boots[sid].settings, forecast.outlook.settings):
        return False
    return _is_fast_enough(forecast)


def _is_fast_enough(forecast: GuestRecovery) -> bool:
    is_timed = forecast.boot is not None and forecast.boot.can_prove
    rto = forecast.outlook.rto
    return is_timed and forecast.in_time is not InTime.NO and (rto is None or forecast.latest <= rto)
