"""Judges runs by their journals alone.

Whatever decides a verdict belongs here. It may import only ``logbook``, so anybody can repeat a verdict.
"""

from pytest_pveha.judge.measures import *  # noqa: F403  its __all__ has the measures alone
from pytest_pveha.judge.registry import Measure as Measure
