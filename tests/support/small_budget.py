"""A pytest plugin with which a site of six guests is probed like a large one: ``-p tests.small_budget``."""

from pytest_pveha.observe.watchers import probe_rates

vars(probe_rates).update(BUDGET=6, MANY_AGENTS=0)
