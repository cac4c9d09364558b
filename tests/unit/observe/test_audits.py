"""What must hold after every test, while other people work on the cluster, too."""

from itertools import count

import pytest

from pytest_pveha.base.passes import once_per_pass
from pytest_pveha.handles.node import Processes
from pytest_pveha.observe import audits
from pytest_pveha.observe.answer import Answer, yes
from pytest_pveha.observe.audits import CLUSTER, Scene, asked
from pytest_pveha.observe.logs.journals import Journals
from pytest_pveha.observe.state.snapshot import Snapshot
from tests.support.fake_site import NOW, fake_node, fake_observer, manager, rows

FOUND = Snapshot(
    "c", True, {"n1": "online"}, {}, {"vm:101": "running@n1", "vm:102": "running@n1"}, {}, wanted={"vm:101": "started"}
)


def audit(
    name: str,
    *,
    there: set[str],
    run: set[str],
    wanted: dict[str, str],
    states: dict[str, str],
    waiting: frozenset[str] = frozenset(),
) -> str:
    """What that audit says of a site with these guests, processes, wishes and HA services."""
    observer = fake_observer(
        nodes=[fake_node(processes=Processes(dict.fromkeys(run, 1), "a boot", NOW, NOW, waiting))],
        guests=("vm:101", "vm:102"),
        cluster=dict(wanted=wanted, guests=rows(*there), manager=manager(states)),
    )
    one = next(one for one in CLUSTER if one.name == name)
    return asked(one, Scene(observer, FOUND, FOUND, frozenset(), Journals(observer))).verdict


@pytest.mark.parametrize(
    ("there", "run", "verdict"),
    [
        ({"vm:101", "vm:102"}, {"vm:101", "vm:102"}, "yes"),
        ({"vm:101", "vm:102"}, {"vm:101"}, "no"),
        ({"vm:101"}, {"vm:101"}, "cant_tell"),
        ({"vm:101"}, set[str](), "no"),
    ],
)
def test_a_guest_that_somebody_removed_is_not_lost(there: set[str], run: set[str], verdict: str) -> None:
    """A guest that was removed can't be judged. One that exists and doesn't run is lost."""
    wanted = dict.fromkeys(there, "started")
    assert audit("runs_once", there=there, run=run, wanted=wanted, states={}) == verdict


@pytest.mark.parametrize(
    ("wanted", "states", "verdict"),
    [
        ({"vm:101": "started"}, {"vm:101": "started"}, "yes"),
        ({"vm:101": "started"}, {"vm:101": "request_stop"}, "no"),
        # other people have just asked for that
        ({"vm:101": "stopped"}, {"vm:101": "request_stop"}, "yes"),
        ({"vm:101": "started", "vm:105": "stopped"}, {"vm:101": "started", "vm:105": "request_stop"}, "yes"),
        ({"vm:101": "started", "vm:105": "started"}, {"vm:101": "started", "vm:105": "error"}, "no"),
    ],
)
def test_what_other_people_ask_of_ha_may_be_on_its_way(
    wanted: dict[str, str], states: dict[str, str], verdict: str
) -> None:
    """A service of which nobody asked anything new is in the state that is asked for."""
    assert audit("services", there=set(), run=set(), wanted=wanted, states=states) == verdict


@pytest.mark.parametrize(("waiting", "verdict"), [({"vm:102"}, "yes"), (set[str](), "no")])
def test_a_stopped_guest_may_be_backed_up(waiting: set[str], verdict: str) -> None:
    """Its QEMU is started paused for that."""
    guests = {"vm:101", "vm:102"}
    wanted = {"vm:101": "started", "vm:102": "stopped"}
    told = audit("runs_once", there=guests, run=guests, wanted=wanted, states={}, waiting=frozenset(waiting))
    assert told == verdict


def test_only_the_audits_of_the_cluster_share_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Any other audit may measure, or change the site in ways that the pass doesn't notice."""
    sent = count(1)

    def ask(scene: Scene) -> Answer:
        return yes(str(once_per_pass("question", lambda: next(sent))))

    first, second, foreign, last = (audits.Audit(name, name, ask) for name in "abcd")
    monkeypatch.setattr(audits, "CLUSTER", (first, second, last))
    monkeypatch.setattr(audits, "_after_every_test", lambda: (first, second, foreign, last))
    observer = fake_observer()
    answers = audits.audit(Scene(observer, FOUND, FOUND, frozenset(), Journals(observer)))
    assert [answer.saw for _, answer in answers] == ["1", "1", "2", "3"]
