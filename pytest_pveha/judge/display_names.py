"""What people call a test or a step, in reports and in the reasons of a record."""

import re
from typing import Final

from pytest_pveha.judge import classic
from pytest_pveha.judge.stand_ins import is_own
from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.terms import scenarios, words
from pytest_pveha.terms.durations import limit
from pytest_pveha.terms.pytest_ids import function_of, target_of, without_target
from pytest_pveha.terms.verdicts import ALERTS, COME_BACK, END, GATE, is_test

_STEPS: Final = {
    GATE: "readiness checks before the first fault",
    END: "checks at the end",
    ALERTS: "alerts for each fault",
    COME_BACK: "forecast for production",
    "evacuation": "moving production off {node}",
    "return": "moving production back to {node}",
}
_NAMED_AS_A_CLASSIC: Final = {
    "test_clean_reboot": "reboot/clean",
    "test_power_loss_of_one_node": scenarios.POWER_LOSS,
    "test_minority_stops_before_majority_starts": "network-loss/minority",
    "test_node_without_device_and_peer_stops": "network-loss/without-device",
    "test_even_split_has_one_winner": "network-loss/even-split",
    "test_killed_osd_comes_back": "osd-failure/killed",
    "test_restored_beside_itself": scenarios.RESTORE,
    "test_failback": scenarios.FAILBACK,
}
"""For the wording alone, because waivers and reasons name a test only by its id."""
_ROLES: Final = {
    "crm-master": "CRM master",
    r"others?-1\b": "",
    r"others?-\d+": "another node",
    r"^all(-\d+)?$": "",
    r"\bNOTSET\b": "",  # pytest's word for a test that has no target at all
}


def name(entry: str) -> str:
    """Return what page one calls a test or a step."""
    shown = classic.classic_of(_NAMED_AS_A_CLASSIC.get(function_of(entry), ""))
    if shown and is_test(entry) and not is_own(entry):
        return shown.name
    if is_test(entry):
        return "a readiness check" if words.is_readiness_check(entry) else words.scenario(entry)
    kind = without_target(entry)
    return _STEPS.get(kind, kind.replace("_", " ")).replace("{node}", target_of(entry))


def target(test: str) -> str:
    """Return what tells the runs of one test apart, in words; empty for the usual node."""
    text = target_of(test)
    for role, said in _ROLES.items():
        text = re.sub(role, said, text)
    return text.strip("-")


def with_target(entry: str) -> str:
    """Return the name of a test or event with its target, or that of a step."""
    if without_target(entry) in _STEPS:
        return name(entry)
    which = target(entry)
    return f"{words.scenario(entry)} ({which})" if which else words.scenario(entry)


def stayed_down(guest: str, claim: Claim, test: str) -> str:
    """Return the sentences about a recovery that missed its RTO in the test with that id."""
    allowed = "" if claim.objective is None else f"You allow {limit(claim.objective)}."
    return words.joined(f"{guest} stayed down for {claim.figure} in the test “{name(test)}”.", allowed)
