"""Which trials a site needs."""

from collections.abc import Sequence
from importlib import import_module
from pkgutil import iter_modules

from pytest_pveha.base.passes import one_pass
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.staging import trials
from pytest_pveha.staging.trials.survey import TrialSurvey
from pytest_pveha.staging.trials.trial import PlannedTrial


def kinds_of_trial() -> list[type[PlannedTrial]]:
    """Return every kind of trial, whether the site needs it or not."""
    for file in iter_modules(trials.__path__):
        import_module(f"{trials.__name__}.{file.name}")
    return PlannedTrial.__subclasses__()


def plan_trials(inventory: InventoryFile, site: Site, earlier: Sequence[Trial] = ()) -> tuple[PlannedTrial, ...]:
    """Return the site's trials in their order, whether they are granted or not. Raises SiteError."""
    survey = TrialSurvey(site, inventory.never_touch, earlier, updating=inventory.updating)
    with one_pass(site.clock):
        planned = [kind.plan(survey) for kind in kinds_of_trial()]
    return tuple(sorted(filter(None, planned), key=lambda trial: trial.rank))
