"""The readiness checks of corosync's timeouts, HA rules and HA services."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, NoReturn

import pytest

from pytest_pveha.base.errors import AuthRefused, ProtocolError, SiteError, Unreachable
from pytest_pveha.handles.cluster.cluster import Cluster, GuestRow, Rules, Totem
from pytest_pveha.handles.cluster.corosync import Ring
from pytest_pveha.handles.cluster.ha_homes import homes
from pytest_pveha.handles.guests.agent import AgentAway
from pytest_pveha.observe.answer import Answer
from pytest_pveha.readiness.checks import checks_about
from pytest_pveha.readiness.cluster import brought_home
from pytest_pveha.readiness.silent_nodes import each_node_asked
from tests.support.fake_site import NODES, SOON, fake_api, fake_node, fake_observer, guest, manager, rows


def ask(name: str, **site: Any) -> Answer:
    check = next(check for check in (*checks_about("site"), brought_home) if check.name == name)
    return check.ask(fake_observer(**site))


def said(token: int, consensus: int) -> str:
    """As corosync-cmapctl of a PVE 9.2 node prints it, with neighbours that begin alike."""
    return (
        f"runtime.config.totem.consensus (u32) = {consensus}\nruntime.config.totem.token (u32) = {token}\n"
        "runtime.config.totem.token_retransmit (u32) = 869\nruntime.config.totem.token_warning (u32) = 75\n"
    )


def times(consensus: float | None = None, **texts: str) -> Answer:
    nodes = [fake_node(name, command=text) for name, text in texts.items()]
    cluster = dict(votes=dict.fromkeys(NODES, 1), totem=lambda nodes: Totem(3.65 if nodes == 3 else 0, consensus))
    return ask("times", nodes=nodes, cluster=cluster)


def test_a_ring_by_its_configuration_is_fit() -> None:
    """Three nodes with 3.65 s of token and 4.38 s of consensus are what the configuration makes of three nodes."""
    answer = times(**dict.fromkeys(NODES, said(3650, 4380)))
    assert answer.verdict == "yes"
    assert "3.65" in answer.saw


def test_a_consensus_of_its_own_is_reckoned_with() -> None:
    """Where totem.consensus is configured it counts, in the bounds of a cut too."""
    assert times(10.0, **dict.fromkeys(NODES, said(3650, 10000))).verdict == "yes"
    assert times(10.0, **dict.fromkeys(NODES, said(3650, 4380))).verdict == "no"
    assert (Ring(3.65, agreement=10.0).consensus, Ring(3.65).consensus) == (10.0, 1.2 * 3.65)


@pytest.mark.parametrize("other", [said(60000, 72000), said(3650, 20000), said(1000, 1200)])
def test_a_node_that_waits_otherwise_for_the_token_is_named(other: str) -> None:
    """A node that waits longer than the others is quorate for longer: its watchdog may come too late."""
    answer = times(n1=said(3650, 4380), n2=other, n3=said(3650, 4380))
    assert answer.verdict == "no"
    assert "n2 runs with token" in answer.saw
    assert "n1" not in answer.saw.partition(": ")[2]


@pytest.mark.parametrize("told", ["", "Failed to initialize the cmap API.\nError CS_ERR_LIBRARY"])
def test_a_node_without_its_times_is_told_with_what_to_type(told: str) -> None:
    """Which node, what it said instead, and the command that shows why."""
    with pytest.raises(ProtocolError, match=r"^node n2: .*no token and consensus \(\S.*\); type there: systemctl"):
        times(n1=said(3650, 4380), n2=told, n3=said(3650, 4380))


def services(retired: str = "", **states: str) -> Answer:
    """Check resources in these states.

    The manager omits ignored ones, and lists disabled ones as stopped (pve-ha-manager 5.2, Manager.pm).
    """
    told = {sid.replace("_", ":"): state for sid, state in states.items()}
    wanted = {sid: state if state in ("ignored", "disabled") else "started" for sid, state in told.items()}
    listed = {
        sid: "stopped" if state == "disabled" else state
        for sid, state in told.items()
        if state not in ("ignored", "queued")
    }
    rows = {sid: GuestRow(sid, "", "n1", "running", None, 0) for sid in ("vm:101", "vm:102") if sid != retired}
    cluster = dict(manager=manager(listed), wanted=wanted, guests=rows)
    return ask("services", guests=("vm:101", "vm:102"), cluster=cluster)


def test_nobody_is_told_to_put_a_retired_guest_under_ha() -> None:
    assert found(services("vm:102", vm_101="started")) == [("guest-not-found", "vm:102")]


def found(answer: Answer) -> list[tuple[str, str]]:
    assert (answer.verdict == "yes") == (not answer.findings)
    return [(finding.code, finding.subject) for finding in answer.findings]


@pytest.mark.parametrize(
    ("states", "code"),
    [
        ({"vm_102": "started"}, ""),
        ({"vm_102": "ignored"}, "guest-unmanaged"),
        ({"vm_102": "disabled"}, "guest-unmanaged"),
        ({"vm_102": "error"}, "services"),
        ({}, "guest-unmanaged"),
        ({"vm_102": "queued"}, "services"),
        ({"vm_102": "started", "vm_103": "ignored"}, ""),  # not in the inventory: somebody's wish
    ],
)
def test_a_guest_that_matters_is_in_the_hands_of_ha(states: dict[str, str], code: str) -> None:
    """A guest that is started with its node only, or that HA was told to leave alone, would stay down."""
    assert found(services(vm_101="started", **states)) == ([(code, "vm:102")] if code else [])


def ruled(**rule: str) -> Rules:
    return Rules({"ha-rule-1": {"type": "node-affinity", "resources": "vm:101", **rule}}, None, {"vm:101": {}})


@pytest.mark.parametrize(
    ("rule", "verdict"),
    [
        ({"nodes": "n1:2,n2"}, "yes"),
        ({"nodes": "n1:2,n9:3"}, "no"),
        ({"nodes": "n9", "disable": "1"}, "yes"),
    ],
)
def test_a_rule_for_a_node_that_is_not_there_is_named(rule: Mapping[str, str], verdict: str) -> None:
    """A node that was taken out, or misspelt, in a rule that is in force."""
    answer = ask("rules", cluster=dict(ha_rules=ruled(**rule)))
    assert answer.verdict == verdict
    if verdict == "no":
        assert "rule ha-rule-1 names n9, which doesn't exist" in answer.saw


def test_a_group_for_a_node_that_is_not_there_is_named_where_it_is_used() -> None:
    """Before PVE 9; a group that no service is in binds nobody."""
    groups = {"old": {"nodes": "n9"}, "used": {"nodes": "n8,n1"}}
    rules = Rules(None, groups, {"vm:101": {"group": "used"}})
    answer = ask("rules", cluster=dict(ha_rules=rules))
    assert (answer.verdict, answer.saw) == ("no", "group used names n8, which doesn't exist")


def test_a_rule_that_ha_leaves_aside_is_named_and_binds_nobody() -> None:
    """As PVE 9.2 tells a rule that contradicts another one: it is there, not disabled, and not followed."""
    row = {
        "rule": "ha-rule-1",
        "type": "node-affinity",
        "resources": "vm:101",
        "nodes": "n1",
        "strict": 1,
        "digest": "0",
        "order": 1,
        "errors": {"resources": ["resource 'vm:101' is already used in another node affinity rule"]},
    }
    tables = {"/cluster/ha/rules": [row], "/cluster/ha/groups": [], "/cluster/ha/resources": [{"sid": "vm:101"}]}
    rules = Cluster(fake_api(tables)).ha_rules(SOON)
    assert rules.candidates() == {}
    assert homes(rules, NODES) == {"vm:101": frozenset()}
    answer = ask("rules", cluster=dict(ha_rules=rules))
    assert answer.verdict == "no"
    assert "HA ignores rule ha-rule-1: resource 'vm:101' is already used" in answer.saw


@pytest.mark.parametrize(
    ("rules", "preferred", "told"),
    [
        (ruled(nodes="n1:2,n2"), "n1", ""),
        (ruled(nodes="n1:2,n2"), None, ""),
        (Rules({}, None, {"vm:101": {"failback": "0"}}), "n1", ""),  # nothing binds it: it stays, as is usual
        (ruled(nodes="n1:2,n2"), "n2", "its rule wants it on n1"),
        (replace(ruled(nodes="n1"), resources={"vm:101": {"failback": "0"}}), "n1", "its failback is off"),
        (
            Rules(None, {"home": {"nodes": "n1", "nofailback": "1"}}, {"vm:101": {"group": "home"}}),
            "n1",
            "its failback is off",
        ),
    ],
)
def test_a_rule_that_does_not_bring_a_guest_where_it_should_be_is_named(
    rules: Rules, preferred: str | None, told: str
) -> None:
    """Rules of PVE 9, whose failback is the resource's, and groups before."""
    answer = ask("homes", cluster=dict(ha_rules=rules), guests=[guest("vm:101", preferred)])
    wanted = [("vm:101", "warning", {"node": preferred}, told)] if told else []
    assert [(one.subject, one.level, one.fields, one.details) for one in answer.findings] == wanted


def test_a_lock_that_holds_a_service_up_is_named() -> None:
    """Seen on PVE 9.2: after a power loss in mid-migration HA can neither start nor move the guest."""
    cluster = dict(
        manager=manager({"vm:101": "migrate"}), guests=rows("vm:101", lock="migrate"), wanted={"vm:101": "started"}
    )
    check = next(check for check in checks_about("site") if check.name == "services")
    answer = check.ask(fake_observer(cluster=cluster))
    assert [(one.subject, one.details) for one in answer.findings] == [("vm:101", "migrate, locked (migrate)")]
    assert "qm unlock" in check.advice


@pytest.mark.parametrize(
    ("addresses", "verdict", "told"),
    [
        ({"10.0.0.1"}, "yes", "others reach"),
        ({"127.0.1.1", "10.0.0.1"}, "yes", "others reach"),
        ({"127.0.1.1"}, "no", "to 127.0.1.1"),
        ({"::1"}, "no", "to ::1"),
        (set(), "no", "to nothing"),
    ],
)
def test_a_node_that_would_not_join_after_a_boot_is_named(addresses: set[str], verdict: str, told: str) -> None:
    """pmxcfs takes the first address that is not a loopback's, and does not start without one."""
    answer = ask("own-names", nodes=[fake_node(named_at=frozenset(addresses))])
    assert found(answer) == ([("own-names", "n1")] if verdict == "no" else [])
    assert told in answer.saw


def test_a_node_whose_disk_is_full_is_named() -> None:
    """Its corosync would end with the next membership."""
    left = {"n1": 2**30, "n2": 100 * 2**20, "n3": 0}
    answer = ask("room", nodes=[fake_node(name, disk=dict(room=free)) for name, free in left.items()])
    assert (answer.verdict, answer.saw) == ("no", "n2 has 100 MiB left; n3 has 0 MiB left")


def test_home_is_the_best_node_that_there_is() -> None:
    """HA takes a guest to the best of the nodes that live, so one that is not there is nobody's home."""
    assert homes(ruled(nodes="n1:2,n9:3,n2:1"), NODES) == {"vm:101": frozenset({"n1"})}


@pytest.mark.parametrize(
    ("error", "times"), [(Unreachable("n1: no"), 1), (AuthRefused("n1: no"), 1), (ProtocolError("n1: no"), 4)]
)
def test_a_silent_node_is_waited_for_once(error: SiteError, times: int) -> None:
    """While the checks run, later questions fail at once with the same error, unless the node did reply."""
    commands: list[str] = []

    def run(command: str) -> NoReturn:
        commands.append(command)
        raise error

    node = fake_node(ssh=run)
    observer = fake_observer(nodes=[node])
    with each_node_asked(observer) as said_by, each_node_asked(observer):
        assert said_by["n1"] is error
        for _ in range(3):
            with pytest.raises(type(error), match="n1: no"):
                node.host_name(SOON)
        assert len(commands) == times + (times > 1)  # the nested look asks that one, too
    with pytest.raises(type(error)):
        node.host_name(SOON)
    assert len(commands) == times + (times > 1) + 1


@pytest.mark.parametrize(
    ("agent", "verdict", "saw"),
    [
        (None, "yes", "1 guest responds"),
        (AgentAway("QEMU guest agent is not running"), "no", "agent:vm:101: no answer"),
        (
            AuthRefused("403 Permission check failed."),
            "cant_tell",
            "agent:vm:101: 403 Permission check failed. It needs VM.GuestAgent.Audit (VM.Monitor before PVE 9) on "
            "/vms/101",
        ),
    ],
    ids=["answers", "away", "refused"],
)
def test_guest_agents_must_respond_before_a_fault(agent: SiteError | None, verdict: str, saw: str) -> None:
    """A guest without any probe doesn't count as responding."""
    answer = ask(
        "answering", guests=[guest(agent=True), "vm:102"], inside=dict(ping=agent), cluster=dict(running_tasks=())
    )
    assert (answer.verdict, answer.saw.endswith(saw)) == (verdict, True)
    assert found(answer) == ([] if agent is None else [("answering", "vm:101")])
