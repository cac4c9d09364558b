"""What every readiness check of the product has, and how findings name their subjects."""

from collections import Counter

from pytest_pveha.handles.cluster.cluster import Rules
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.readiness.check import PARTS, by_subject
from pytest_pveha.readiness.checks import checks_about
from pytest_pveha.readiness.possible_nodes import Places, wherever_allowed
from pytest_pveha.terms.finding import Code
from tests.support.fake_site import fake_observer

OURS = [check for part in PARTS for check in checks_about(part) if check.ask.__module__.startswith("pytest_pveha.")]
TIED = Code("tied", "{subject} is tied to its node", "Untie it")


def test_every_check_has_a_headline_and_a_short_name() -> None:
    assert [check.name for check in OURS if not check.headline or not check.short] == []


def test_no_two_checks_share_a_code_a_remedy_or_a_short_name() -> None:
    words = Counter(word for check in OURS for word in (check.code.name, check.advice, check.short))
    assert [word for word, count in words.items() if count > 1] == []


def test_each_subject_has_one_finding() -> None:
    found = by_subject(TIED, [("vm:101", "a"), ("vm:102", "b"), ("vm:101", "c"), ("vm:101", "a")])
    assert [(one.subject, one.details) for one in found] == [("vm:101", "a; c"), ("vm:102", "b")]


def test_a_guest_with_an_unknown_rule_is_not_hidden_by_another_guest() -> None:
    """Each finding refuses only the faults of its own guest, so both must be there."""
    rules = Rules({"r": {"type": "of-the-future", "resources": "vm:102"}}, None, {"vm:101": {}, "vm:102": {}})

    def ask(may: Places) -> Answer:
        return unless([TIED(sid) for sid in ("vm:101", "vm:102") if may.get(sid, True)], yes(""))

    answer = wherever_allowed(fake_observer(cluster=dict(ha_rules=rules)), ask)
    found = [(one.code, one.subject, one.level) for one in answer.findings]
    assert found == [("tied", "vm:101", "fail"), ("places-unknown", "vm:102", "unknown")]
