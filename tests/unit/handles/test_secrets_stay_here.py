"""Secrets reach neither the evidence nor programs that don't need them."""

import json
import os
from copy import deepcopy
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.handles.cluster.configuration import digests
from pytest_pveha.handles.guests.application import Page
from pytest_pveha.handles.rack_operator import RackOperator, call
from pytest_pveha.handles.wire.ping import pinged
from pytest_pveha.inventory import SecretRef
from pytest_pveha.results.comparison.changes import changes
from pytest_pveha.terms.digests import digested

VM = "/etc/pve/nodes/pve1/qemu-server/101.conf:"
CT = "/etc/pve/nodes/pve1/lxc/102.conf:"
STORAGES = "/etc/pve/storage.cfg:"


def stored(value: object) -> object:
    """What a reader of the journal gets."""
    return json.loads(json.dumps(value))


@pytest.mark.parametrize(
    "text",
    [
        f"{VM}cipassword: SECRET",
        f"{VM}args: -fw_cfg name=opt/x,string=SECRET",
        f"{CT}lxc.environment: DB=SECRET",
        f"{CT}env: DB=SECRET",
        f"{STORAGES}freenas: nas\n{STORAGES}\tcontent images\n{STORAGES}\tfreenas_password SECRET",
        "/etc/pve/datacenter.cfg:http_proxy: http://user:SECRET@proxy.example:3128",
        "/etc/pve/firewall/cluster.fw:[RULES]\n/etc/pve/firewall/cluster.fw:IN ACCEPT # password: SECRET",
    ],
)
def test_a_guessed_secret_cant_be_checked_against_the_journal(text: str) -> None:
    """What is stored doesn't depend on it. The run itself still notices that it has changed."""
    one, other = (digests(text.replace("SECRET", secret)) for secret in ("hunter2", "letmein"))
    assert stored(one) == stored(other)
    assert deepcopy(one) != other
    assert deepcopy(one) == digests(text.replace("SECRET", "hunter2"))


@pytest.mark.parametrize(
    ("path", "text"),
    [("/etc/fstab", "//nas/a /mnt/a cifs password={}"), ("/etc/network/interfaces", "auto wl0\nwpa-psk {}")],
)
def test_the_same_holds_for_the_files_of_a_node(path: str, text: str) -> None:
    assert stored(digested({path: text.format("hunter2")})) == stored(digested({path: text.format("letmein")}))


def test_stock_files_have_whole_digests() -> None:
    """So they can still be compared with those of older runs."""
    text = "secauth: on\ntoken: 3000\nauth_client_required = cephx\nkeyring = /etc/pve/priv/$cluster.$name.keyring"
    assert len(digested({"": text}, "ceph.conf")[""]) == 8


def test_the_lines_beside_a_secret_still_show_changes_between_runs() -> None:
    runs = [
        {"site": {"configuration": stored({"storage.cfg": digested({"nas": f"\tpool {pool}\n\tpassword x"})})}}
        for pool in ("a", "b")
    ]
    assert changes(*runs) == ["configuration: storage.cfg: nas"]


def test_the_whole_digests_of_older_journals_show_no_change() -> None:
    """Neither to a healer, who reads the site, nor between two runs."""
    then = {"cipassword": "f52fbd32", "ostype": "604636e5"}
    now = digested({"cipassword": "hunter2", "ostype": "l26"})
    assert now == then
    assert stored(now) != then
    assert changes(*({"site": {"configuration": {"vm:101": items}}} for items in (then, stored(now)))) == []


@pytest.mark.parametrize("program", ["notify", "page", "ping"])
def test_a_child_program_gets_no_secret(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, program: str) -> None:
    """It keeps the rest of the environment, with its own credentials."""
    for name in ("PVEHA_TOKEN_SECRET", "PVEHA_BMC_PASSWORD", "OUR_PBS_TOKEN"):
        monkeypatch.setenv(name, "hunter2")
    SecretRef.parse("env:OUR_PBS_TOKEN")
    monkeypatch.setenv("PAGER_LOGIN", "its-own")
    script = tmp_path / "ping"
    clock = LiveClock()
    script.write_text(f"#!/bin/sh\nenv > {tmp_path}/seen\n")
    script.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    if program == "notify":
        call([str(script)], "the command", clock, key="site.notify", environment={"PVEHA_NODE": "pve1"})
    elif program == "page":
        RackOperator("Kim", "", 60, [str(script)]).call("Pull the cord.", clock)
    else:
        pinged("127.0.0.1", clock, clock.deadline(30))
    seen = (tmp_path / "seen").read_text()
    assert ("hunter2" in seen, "its-own" in seen) == (False, True)


@pytest.mark.parametrize("rest", ["?token=hunter2", ";jsessionid=hunter2", "#hunter2"])
def test_a_page_is_named_without_its_query(rest: str) -> None:
    page = Page(f"https://shop.example/health{rest}", 200)
    assert str(page) == f"https://shop.example/health{rest[0]}…"
    assert "hunter2" not in repr(page)
