"""One model for each kind of journal line, shared by the writers and the readers. Format: contributing/journal.md.

Times named ``low``, ``high``, ``before``, ``after``, ``first``, ``last``, ``first_end`` and ``last_end`` are monotonic
nanoseconds of the journal's own clock.

A new field of a released kind must be ``Omitted``, or a step in ``upgrade`` must supply it: journals of that release
lack it. A field's default is what a reader gets from a damaged line, so it must never be the better news.
"""

# ruff: noqa: F403, I001  contributing/journal.md lists the kinds in this order
from pytest_pveha.logbook.kinds.base import *
from pytest_pveha.logbook.kinds.whole_run import *
from pytest_pveha.logbook.kinds.one_test import *
from pytest_pveha.logbook.kinds.updates import *
from pytest_pveha.logbook.kinds.faults import *
from pytest_pveha.logbook.kinds.alerts import *
from pytest_pveha.logbook.kinds.probes import *
from pytest_pveha.logbook.kinds.canary_writes import *
from pytest_pveha.logbook.kinds.scene import *
from pytest_pveha.logbook.kinds.forecasts import *
from pytest_pveha.logbook.kinds.boots import *
from pytest_pveha.logbook.kinds.staging import *
from pytest_pveha.logbook.kinds.networks import *
from pytest_pveha.logbook.kinds.ceph_load import *
from pytest_pveha.logbook.kinds.backups import *
