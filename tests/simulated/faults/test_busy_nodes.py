"""A busy site is no reason to refuse a fault."""

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.interlock import SiteSurvey
from pytest_pveha.faults.safety.objections.survey import Terms
from pytest_pveha.observe.observer import Observer
from tests.support.provision_kit import Played


def test_the_votes_are_asked_again_if_no_node_told_them_in_time():
    survey = SiteSurvey(Observer(Played().site, lambda kind, data: None), Terms(None), Reach(frozenset({"pve1"})))
    survey.readings = lambda reading: {}
    assert [votes.total for votes in survey.counted.values()] == [3, 3, 3]
