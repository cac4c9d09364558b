"""``pveha assess`` only reads, by every way in. The simulated site itself notes all that reaches it."""

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

import pytest

from pytest_pveha.cli.assess.assessment import Assessment
from pytest_pveha.sim.servers.https_api import ApiServer
from pytest_pveha.sim.servers.ipmi import BmcServer
from pytest_pveha.sim.servers.shell import Process
from pytest_pveha.sim.world.files import NodeFiles
from tests.simulated.cli.assess.assess_kit import Played, codes, played

READS = re.compile(
    r"(cat|head|ls|stat|test|cmp|grep|cut|readlink|realpath|echo|true|hostname|printenv|uname|getent|ps|findmnt|lldpctl"
    r"|/usr/sbin/sshd -T|pveversion|dpkg-query|zdb -C|date \+%s[ .%Nz]*$|sed -n"
    r"|pvesh get|pvesm list|pvecm (status|mtunnel .*--get_migration_ip)|zfs list|zpool (list|get|status)"
    r"|corosync-cmapctl( -g| -m stats| runtime\S+)|corosync-cfgtool -[sn]$|corosync-quorumtool -s$"
    r"|systemctl (is-active|is-enabled|show|cat)|systemd-analyze .*verify|udevadm (info|test-builtin)"
    r"|journalctl (?!.*--(vacuum|rotate|flush|sync))|chronyc .*sources"
    r"|lsblk|lspci -n$|pidof|pvs --readonly|multipathd show|iscsiadm -m session -P 3$"
    r"|ip (-\w+ )*(addr|link|neigh|route) (show|get)"
    r"|ceph (--\S+ \d+ )*(status|health|df|fs dump"
    r"|osd (dump|df|tree|ok-to-stop|crush rule dump|crush dump)|pg (ls|dump)|quorum_status|(tell mon\S+ )?config get)"
    r"|ssh .*root@\S+ (hostname|wc -c)$)(\b|(?<= )|$)"
)
"""Commands that write nothing. A command that is new to the assessment has to be added here by somebody who knows."""

RICH = {"ceph": {}, "backup": {"storage": "pbs1"}, "quorum_device": {"host": "10.99.9.9", "algorithm": "lms"}}
PLAYED = {
    "links": 2,
    "bonds": {"bond0": {"members": ["eno1", "eno2"], "mode": "active-backup", "carries": ["guest"]}},
    "storages": {"san": {"type": "san"}, "vault": {"type": "nfs"}, "local-zfs": {"type": "zfs"}},
    "guests": [{"id": "vm:101", "storage": "local-zfs"}, {"id": "vm:103", "storage": "san"}],
    "replication": [{"guest": "vm:101", "target": "pve2"}, {"guest": "vm:101", "target": "pve3"}],
    "token_acl": {},  # so that no refusal hides a request
}
"""A site with every part that a check is about."""


@dataclass
class Heard:
    methods: set[str] = field(default_factory=set)
    commands: set[str] = field(default_factory=set)
    writes: list[str] = field(default_factory=list)
    to_bmcs: list[bytes] = field(default_factory=list)


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[Played, Heard]]:
    heard = Heard()

    def spy(owner: type, name: str, note: Callable[..., None]) -> None:
        real = getattr(owner, name)

        def noting(self: object, *args: Any, **more: Any) -> Any:
            note(*args)
            return real(self, *args, **more)

        monkeypatch.setattr(owner, name, noting)

    spy(ApiServer, "answer", lambda request: heard.methods.add(request.method))
    spy(Process, "_command", lambda name, args, *_: heard.commands.add(" ".join([name, *args])))
    spy(BmcServer, "_handle", lambda data, drops: heard.to_bmcs.append(data))
    with played(RICH, **PLAYED) as running:
        for name in ("write", "change_mode", "link", "make_folder", "remove", "remove_folder", "rename"):
            spy(NodeFiles, name, lambda path, *_: heard.writes.append(path))  # a lease is a folder in /etc/pve
        yield running, heard


def state(site: Played) -> object:
    """Return what a fault or a request could change."""
    world = site.site.world
    nodes = {name: (node.boot_id, node.running, node.chassis_on) for name, node in world.nodes.items()}
    events = map(json.loads, (site.embedded.runtime / "truth.jsonl").read_text().splitlines())
    return nodes, [event for event in events if event["kind"] != "replicated"]  # its schedule goes on


@pytest.mark.parametrize(
    "assess", [Played.over_ssh, Played.by_token, pytest.param(Played.by_inventory, marks=pytest.mark.slow)]
)
def test_it_only_reads(site: tuple[Played, Heard], assess: Callable[[Played], Assessment]) -> None:
    """Only GET, only commands that read, no file or lease, no word to a BMC; and a healthy site doesn't fail."""
    running, heard = site
    before = state(running)
    result = assess(running)
    assert heard.methods == (set() if assess is Played.over_ssh else {"GET"})
    assert bool(heard.commands) is (assess is not Played.by_token)
    assert not [command for command in heard.commands if not READS.match(command)]
    assert (heard.writes, heard.to_bmcs) == ([], [])
    assert state(running) == before
    assert (codes(result, "fail"), result.checked.untold) == (set(), {})
