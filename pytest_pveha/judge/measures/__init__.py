"""The measures: each file has a family of functions that suites call, next to those that judge them.

A new file needs a line here. A measure needs none: its ``Definition`` registers it, and that exports it. They may
import what ``judge`` may.
"""
# ruff: noqa: F403

from typing import TYPE_CHECKING

from pytest_pveha.judge.measures.ceph import *
from pytest_pveha.judge.measures.commits import *
from pytest_pveha.judge.measures.downtimes import *
from pytest_pveha.judge.measures.durations import *
from pytest_pveha.judge.measures.guest_places import *
from pytest_pveha.judge.measures.harm import *
from pytest_pveha.judge.measures.paths import *
from pytest_pveha.judge.measures.process_overlaps import *
from pytest_pveha.judge.measures.quorum import *
from pytest_pveha.judge.measures.rebuilds import *
from pytest_pveha.judge.measures.resets import *
from pytest_pveha.judge.measures.restores import *
from pytest_pveha.judge.measures.ring_margin import *
from pytest_pveha.judge.measures.room_latency import *
from pytest_pveha.judge.measures.services import *
from pytest_pveha.judge.measures.shutdown_policy import *
from pytest_pveha.judge.measures.slowness import *
from pytest_pveha.judge.measures.standby import *
from pytest_pveha.judge.measures.start_order import *
from pytest_pveha.judge.measures.steps import *
from pytest_pveha.judge.measures.storage import *
from pytest_pveha.judge.measures.takeovers import *
from pytest_pveha.judge.measures.topics import *
from pytest_pveha.judge.measures.writes import *
from pytest_pveha.judge.registry import MEASURES

if not TYPE_CHECKING:  # type checkers use the imports above, and reject a computed list
    __all__ = list(MEASURES)
