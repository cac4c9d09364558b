"""Faults of Ceph refuse what they could not undo, or would take more than they say."""

import json
import re
from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import PreflightRefused, Unreachable
from pytest_pveha.faults.ceph import CephNetworkCut, NooutSet, OsdKilled, OsdLost
from pytest_pveha.faults.fault import Fault
from pytest_pveha.faults.verbs import Faults, FaultScenario
from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.handles.node import Processes
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.observe.observer import Observer
from tests.support.fake_site import NOW, fake_node, fake_observer, printed, rows, state

RECORDED: dict[str, Any] = json.loads((Path(__file__).parents[1] / "recorded" / "ceph-16.2.15.json").read_text("utf-8"))
DUMP = json.dumps(RECORDED["whole"]["osd dump"])
HURT = json.dumps(RECORDED["one down"]["osd dump"])
NOOUT = json.dumps({**RECORDED["whole"]["osd dump"], "flags": "noout,sortbitwise"})
CLOCK = LiveClock()
BACK = tuple((f"ceph{n}", (f"10.77.6.3{n}",)) for n in (1, 2, 3))
OSDS = ((0, 1.0), (1, 1.0))
PING = "PING 10.77.6.31 (10.77.6.31) 56(84) bytes of data.\n"
ANSWERED = f"{PING}64 bytes from 10.77.6.31: icmp_seq=2 ttl=64 time=0.2 ms\n\n3 packets transmitted, 1 received, 66%\
 packet loss, time 400ms\n"
SILENT = f"{PING}\n3 packets transmitted, 0 received, 100% packet loss, time 400ms\n\n"


def answer(command: str, answers: Mapping[str, str | None]) -> CommandResult:
    """Return the output of the first pattern that the command matches. None: the node doesn't respond."""
    for pattern, said in answers.items():
        if re.search(pattern, command):
            if said is None:
                raise SILENCE
            return printed(said)
    raise AssertionError(f"unexpected command {command!r}")


SILENCE = Unreachable("nobody answers")
RINGS = {f"ceph{n}": (f"10.1.0.{n}",) for n in (1, 2, 3)}


def observer(rings: Mapping[str, tuple[str, ...]] | None = RINGS, **changes: str | None) -> Observer:
    """A site of three nodes with a whole Ceph, but for what is changed."""
    answers: dict[str, str | None] = {
        "is-active": changes.get("active", "active\n"),
        "ps -e": changes.get("processes", "1\n812\n"),
        "osd dump": changes.get("dump", DUMP),
        **{command: json.dumps(RECORDED["whole"][command]) for command in ("osd tree", "quorum_status")},
        "SSH_CONNECTION": changes.get("way", "192.0.2.9 4000 192.0.2.31 22\n"),
        "MainPID": "MainPID=812\n",
        "ping": changes.get("ping", SILENT),
    }
    nodes = [fake_node(name, ssh=lambda command: answer(command, answers)) for name in RINGS]
    cluster = dict(ring_addresses=SILENCE if rings is None else rings, membership=SILENCE)
    return fake_observer(simulated=True, nodes=nodes, cluster=cluster)


def cut(**changes: Any) -> CephNetworkCut:
    given = {"tag": "pveha-0-cut-1", "node": "ceph1", "network": "cluster", "addresses": BACK, "osds": OSDS}
    return CephNetworkCut(**{**given, **changes})


KILLED = OsdKilled("ceph1", 0, 812)
LOST = OsdLost("ceph1", 0, 812)
REFUSED: list[tuple[Fault, Observer, str]] = [
    (KILLED, observer(active="failed\n"), "ceph-osd@0 on ceph1 does not run; there is nothing to break"),
    (LOST, observer(processes="1\n"), "ceph-osd@0 on ceph1 does not run; there is nothing to break"),
    (KILLED, observer(active=None), "osd.0 on ceph1 is not broken: nobody answers"),
    (KILLED, observer(dump=HURT), "osd.0 of ceph1 is not up and in; repair that first"),
    (LOST, observer(dump=None), "whether the OSDs of ceph1 are up cannot be told: "),
    (cut(), observer(rings=None), "what else that network carries cannot be told, so it is not cut: nobody answers"),
    (cut(), observer(rings={"ceph1": ("ceph1.lan",)}), "corosync calls a link of ceph1 'ceph1.lan'"),
    (
        cut(),
        observer(rings={"ceph2": ("10.77.6.32",)}),
        "is not cut: it carries corosync (ceph2 at 10.77.6.32)",
    ),
    (
        cut(cidr="10.77.6.0/24"),
        observer(rings={"ceph2": ("10.77.6.99",)}),
        "it carries corosync (ceph2 at 10.77.6.99) too, and that would be lost with it",
    ),
    (cut(), observer(way="192.0.2.9 4000 10.77.6.31 22\n"), "it carries our way to ceph1 (10.77.6.31) too"),
    (cut(osds=()), observer(), "no OSD stands on ceph1"),
    (
        cut(cidr="10.9.0.0/16"),
        observer(),
        "network is 10.9.0.0/16, and ceph1 uses 10.77.6.31 there; correct `n",
    ),
    (cut(addresses=(("ceph1", ()),)), observer(), "node ceph1 has no address on Ceph's cluster network"),
    (NooutSet("ceph1"), observer(dump=NOOUT), "noout is set already: whose it is is not known"),
    (NooutSet("ceph1"), observer(dump=None), "Ceph's flags cannot be told, so none is set: "),
]


@pytest.mark.parametrize(("fault", "site", "words"), REFUSED)
def test_what_could_go_wrong_is_not_begun(fault: Fault, site: Observer, words: str) -> None:
    """Each refusal says what it is about; nothing but questions was typed on any node."""
    with pytest.raises(PreflightRefused, match=re.escape(words)):
        fault.preflight(site)


def test_an_osd_that_nobody_knows_is_not_broken() -> None:
    """Its weight could not be put back."""
    run = cast("FaultScenario", SimpleNamespace(site=observer().site, observer=observer()))
    with pytest.raises(PreflightRefused, match=r"Ceph knows no osd\.77, so nothing was broken"):
        Faults(run).osd_lost(OsdDaemon(77, "ceph1"))


@pytest.mark.parametrize(
    ("said", "verdict", "saw"),
    [
        (SILENT, "yes", "ceph2, ceph3 hear nothing of ceph1 on Ceph's cluster network"),
        (ANSWERED, "no", "ceph2 hears ceph1 at 10.77.6.31"),
        (None, "cant_tell", "no node could say whether it hears ceph1: nobody answers"),
        ("ping: socket: Operation not permitted", "cant_tell", "no node could say whether it hears ceph1"),
    ],
)
def test_a_cut_bites_when_nobody_hears_the_node(said: str | None, verdict: str, saw: str) -> None:
    """By the echoes of the others' kernels, where there were any before; one that came through is enough for no."""
    eyes = observer(ping=said)
    found = cut(echoed=True).took_effect(eyes)
    assert found.verdict == verdict
    assert saw in found.saw


def test_without_echoes_before_ceph_has_the_word() -> None:
    """Where pings were never answered their silence says nothing: the OSDs that are called down do."""
    assert cut().took_effect(observer(ping=SILENT)).verdict == "no"
    found = cut().took_effect(observer(ping=ANSWERED, dump=HURT))
    assert (found.verdict, found.saw) == ("yes", "Ceph calls osd.0 of ceph1 down")


def test_a_cut_of_the_public_network_reaches_only_running_guests() -> None:
    seen = observer()
    state(seen.site.cluster, guests=rows("vm:1", node="ceph1") | rows("vm:2", node="ceph1", status="stopped"))
    victim = state(seen.site.nodes["ceph1"], processes=Processes({"vm:1": 60}, "boot", NOW, NOW))
    run = SimpleNamespace(site=seen.site, observer=seen, break_with=lambda make, *_, **__: make("tag"))
    assert Faults(run).ceph_network_cut(victim, "public").reach.guests.down == {"vm:1"}


def test_what_each_takes_away() -> None:
    """A cut of the public network takes the mon and the guests' disks, too; the flag alone takes nothing."""
    assert cut(mon=True, guests=("vm:101",)).reach.ceph.mons == frozenset()
    public = cut(network="public", mon=True, guests=("vm:101",)).reach
    assert (public.ceph.osds, public.ceph.mons, public.guests.down) == ({0, 1}, {"ceph1"}, {"vm:101"})
    assert (NooutSet("ceph1").reach.ceph.flags, NooutSet("ceph1").reach.ceph.osds) == ({"noout"}, frozenset())
    assert LOST.reach.ceph.osds == {0}


def test_the_persistent_undo() -> None:
    """The node and another one remember it across a boot; the weight is put back only where it was less than whole."""
    whole = LOST.dead_man(observer(), "/x").undos
    assert [(undo.node, undo.outlives_reboot) for undo in whole] == [("ceph1", True), ("ceph2", True)]
    own, other = ("\n".join(undo.script) for undo in whole)
    assert own.index("unmask --runtime ceph-osd@0") < own.index("start ceph-osd@0") < own.index("osd in 0")
    assert "osd in 0" in other
    assert "reweight" not in own + other
    assert "osd reweight 0 0.85" in "\n".join(OsdLost("ceph1", 0, 812, 0.85).dead_man(observer(), "/x").undos[1].script)


@pytest.mark.parametrize("steps", [1, 55706, 65535])
def test_a_weight_is_put_back_to_the_last_digit(steps: int) -> None:
    """Ceph keeps it in steps of 1/65536, as reweight-by-utilization leaves it, and cuts off what is typed."""
    weight = steps / 65536
    script = "\n".join(OsdLost("ceph1", 0, 812, weight).dead_man(observer(), "/x").undos[1].script)
    told = re.search(r"osd reweight 0 (\S+)", script)
    assert told is not None
    assert int(float(told[1]) * 65536) == steps
    assert shell.reweight(0, weight)[-1] == told[1]
