"""Bugs of released records. Each function puts one back into the process from which a site's commands are forked."""

from pytest_pveha.acceptance import changes, requirements
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.terms.watched_packages import Proofs


def refusals_are_forgotten(world):
    Evidence.objections = ()


def settings_are_ignored(world):
    Evidence.why_reconfigured = lambda *_: None
    Evidence.settings = property(lambda site: site.runs[0].settings)
    Evidence.objections = ()


def proofs_never_expire(world):
    requirements._last_day = lambda *_: None


def hardware_is_ignored(world):
    Evidence.changed_hardware = lambda *_: []


def updated_packages_are_ignored(world):
    changes.REOPENS_ONLY = dict.fromkeys(changes.REOPENS_ONLY, Proofs(0))
