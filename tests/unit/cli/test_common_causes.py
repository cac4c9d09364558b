"""``pveha check`` names a cause once, and hides only what follows from it."""

import pytest

from pytest_pveha.base.errors import AuthRefused, SiteError, UnknownCertificate, Unreachable
from pytest_pveha.cli.commands.check import Screen
from pytest_pveha.cli.common_causes import Causes, cut_off, nodes_down, ssh_blocked, token_refusals
from pytest_pveha.handles.bmc import PowerReading
from pytest_pveha.readiness.check import REGISTERED
from pytest_pveha.readiness.storage import OFFLINE, disks
from pytest_pveha.run.planning.answer import PreflightAnswer
from tests.support.fake_site import ManualClock, membership

NOW = ManualClock().now()
ON, OFF = (PowerReading(on, NOW, NOW, "ipmi") for on in (True, False))
SILENT = Unreachable("silent")
LEFT = membership("n1", offline=["n2"])
MEMBER = membership("n1", "n2")


@pytest.mark.parametrize(
    ("login", "views", "power", "is_down"),
    [
        (SILENT, [LEFT], OFF, True),
        (SILENT, [LEFT], ON, True),
        (SILENT, [LEFT], SILENT, True),
        (SILENT, [], OFF, True),
        (SILENT, [], ON, False),
        (SILENT, [LEFT, MEMBER], OFF, False),
        ("boot id", [LEFT], OFF, False),
        (AuthRefused("wrong key"), [LEFT], OFF, False),
    ],
)
def test_a_node_is_down_only_if_two_signs_agree(
    login: str | SiteError, views: list, power: PowerReading | SiteError, is_down: bool
) -> None:
    assert ("n2" in nodes_down({"n2": login}, views, {"n2": power})) is is_down


def test_a_ban_is_named_only_for_a_member_whose_ssh_is_silent() -> None:
    answer = ssh_blocked({"n1": "boot id", "n2": SILENT}, [MEMBER])
    assert answer is not None
    assert "fail2ban" in answer.saw
    assert ssh_blocked({"n2": SILENT}, [LEFT]) is None
    assert ssh_blocked({"n2": AuthRefused("wrong key")}, [MEMBER]) is None


def test_a_node_that_is_down_explains_the_quorum_but_not_a_wrong_clock() -> None:
    quorum, clocks = (PreflightAnswer("no", REGISTERED["site"][name].title, "") for name in ("quorate", "clocks"))
    assert [Causes({"n2"}).folded(answer).follows for answer in (quorum, clocks)] == [True, False]
    assert not Causes(()).folded(quorum).follows


@pytest.mark.parametrize("warns", [False, True])
def test_an_obstacle_hides_behind_an_obstacle_but_not_behind_a_warning(warns: bool) -> None:
    causes = Causes(())
    assert not causes.way_in("n2", PreflightAnswer("no", "SSH to n2", "wrong key", warns=warns)).follows
    later = causes.folded(PreflightAnswer("cant_tell", "Clocks", "n2: wrong key"))
    assert (later.follows, "wrong key" in later.saw) == (not warns, False)


def test_a_token_without_rights_is_one_cause_but_each_certificate_is_its_own() -> None:
    forbidden = AuthRefused("403")
    assert list(token_refusals({"n1": forbidden, "n2": UnknownCertificate("other"), "n3": SILENT})) == ["n1"]
    assert token_refusals({"n1": forbidden, "n2": MEMBER}) == {}


def test_that_no_node_responds_is_one_cause() -> None:
    silent = {"n1": SILENT, "n2": SILENT}
    assert cut_off(silent, silent, ()) is not None
    assert cut_off(silent, silent, silent) is None
    assert cut_off(silent, {**silent, "n2": "boot id"}, ()) is None
    causes = Causes((), is_cut_off=True)
    answers = (PreflightAnswer(verdict, "BMC of n1", "") for verdict in ("cant_tell", "no"))
    assert [causes.way_in("n1", answer).follows for answer in answers] == [True, False]


def test_a_storage_that_is_offline_is_named_once_and_hides_no_other_trouble() -> None:
    findings = [disks.code(sid, **{OFFLINE: {"nas": ["n1", "n2"]}}) for sid in ("vm:1", "vm:2")]
    answers = [PreflightAnswer.of(disks.title, one) for one in (*findings, disks.code("vm:1", "ide2 is local"))]
    causes = Causes(())
    assert [(one.what, one.only) for one in causes.storages_offline(answers)] == [
        ("Storage nas is offline on n1, n2", ("vm:1", "vm:2"))
    ]
    assert [causes.folded(answer).follows for answer in answers] == [True, True, False]


def test_a_warning_of_two_checks_is_printed_once(capsys: pytest.CaptureFixture[str]) -> None:
    finding = disks.code("vm:1").at("warning")
    Screen(verbose=False).show([PreflightAnswer.of(title, finding) for title in ("One", "Other")])
    assert capsys.readouterr().out.count("vm:1") == 1
