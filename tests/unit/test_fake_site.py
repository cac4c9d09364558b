"""The fake site refuses answers that no real handle could give."""

import pytest

from pytest_pveha.base.errors import Unreachable
from tests.support.fake_site import SOON, fake_node, fake_observer, fake_site, printed


@pytest.mark.parametrize(
    "site", [{"clutser": {}}, {"cluster": {"gusets": {}}}, {"cluster": {"machines": lambda host: frozenset()}}]
)
def test_unknown_names_are_refused(site) -> None:
    with pytest.raises(TypeError, match=r"clutser|gusets|host"):
        fake_site(**site)


@pytest.mark.parametrize("answer", [[], {"vm:101": object()}, lambda: None])
def test_an_answer_of_the_wrong_type_fails_the_test(answer) -> None:
    with pytest.raises(pytest.fail.Exception, match=r"Cluster\.guests returns"):
        fake_site(cluster=dict(guests=answer)).cluster.guests(SOON)


def test_a_question_without_an_answer_fails_the_test() -> None:
    with pytest.raises(pytest.fail.Exception, match="/cluster/config/nodes"):
        fake_site().cluster.votes(SOON)


def test_a_call_may_omit_only_its_deadline() -> None:
    cluster = fake_site(cluster=dict(machines=lambda node: frozenset({node}))).cluster
    assert cluster.machines("n2") == cluster.machines("n2", SOON) == cluster.machines(node="n2") == {"n2"}
    with pytest.raises(TypeError, match="without node"):
        cluster.machines()


def test_real_methods_use_the_stated_ones() -> None:
    assert fake_node(ssh=lambda command: printed(command)).command(SOON, "echo", "a b") == "echo 'a b'"
    assert fake_observer().look().whole
    assert fake_observer(cluster=dict(membership=Unreachable("no API"))).look().trouble == "no API"
