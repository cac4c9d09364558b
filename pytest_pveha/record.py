"""The name that ``logbook`` had up to 0.5.0. Programs of that time import its modules from here."""

import sys
from importlib import import_module

from pytest_pveha import logbook

for _name in ("journal", "kinds", "open_runs", "rules", "volatile", "evidence", "evidence.manifest", "evidence.verify"):
    sys.modules[f"{__name__}.{_name}"] = import_module(f"{logbook.__name__}.{_name}")
sys.modules[__name__] = logbook
