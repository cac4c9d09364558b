"""``pveha init`` on a simulated site that looks like somebody's: five nodes, Ceph, two links, a backup server."""

import json
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import asyncssh
import pytest

from pytest_pveha.handles.sim_client.process import Embedded, start
from pytest_pveha.inventory import load
from pytest_pveha.logbook.evidence import sshsig
from tests.contract.test_ssh import Server, public
from tests.simulated.cli.commands.cli_kit import BACKSTOP, SIMULATED, Done, Shell, new_shell
from tests.simulated.cli.commands.new_user import add_consent

FIVE = """\
site: {name: five}
cluster: {name: five-nodes}
nodes: {alpha: {room: a}, beta: {room: a}, gamma: {room: b}, delta: {room: b}, epsilon: {room: c}}
guests:
  - {id: "vm:201", name: web1, tier: gold, preferred_node: alpha}
  - {id: "vm:202", name: web2, tier: gold, preferred_node: beta}
  - {id: "vm:203", name: db1, tier: gold, preferred_node: gamma}
  - {id: "ct:204", name: dns, tier: gold, preferred_node: delta}
  - {id: "vm:205", name: files, tier: gold, preferred_node: epsilon}
objectives: {tiers: {gold: {rto: 6 min}}}
ceph: {}
backup: {storage: pbs1}
simulator:
  links: 2
  quorum_device: lms
  bonds:
    bond0: {members: [eno1, eno2], mode: active-backup, carries: [guest]}
    bond1: {members: [eno3, eno4], carries: [corosync1]}
  storages: {vault: {type: nfs}, vms: {type: rbd}, local-zfs: {type: zfs}}
  guests:
    - {id: "vm:203", storage: local-zfs}
    - {id: "vm:205", storage: vault}
    - {id: "vm:210", name: build-box, node: gamma, ha: false}
  replication: [{guest: "vm:203", target: delta}]
  rules:
    db: {affinity: node, guests: ["vm:203"], nodes: {gamma: 2, delta: 1}, strict: true}
"""
EIGHT = """\
site: {name: eight}
cluster: {name: eight}
nodes: {pve1: {bmc: {driver: redfish}}, pve2: {bmc: {driver: redfish}}, pve3: {bmc: {driver: redfish}}}
guests:
  - {id: "vm:101", name: web, tier: gold}
  - {id: "vm:102", name: spare, tier: gold}
objectives: {tiers: {gold: {rto: 6 min}}}
simulator:
  version: "8.4.14"
  groups: {left: {nodes: {pve1: 2, pve2: 1}, restricted: true}}
  guests:
    - {id: "vm:101", group: left}
    - {id: "vm:102", state: stopped, settings: {ide2: "local:iso/debian.iso,media=cdrom"}}
"""
OFFICE = """\
site: {name: office}
cluster: {name: office}
nodes: {pve1: {}, pve2: {}, pve3: {}}
objectives: {tiers: {gold: {rto: 6 min}}}
backup: {storage: pbs1}
simulator:
  guests: [{id: "ct:110"}, {id: "ct:111"}, {id: "ct:112"}, {id: "vm:100"}, {id: "vm:104"}]
"""
INSIDE = "10.99.0.11"
"""The address that the site gives its first node."""


@dataclass(frozen=True)
class Somebody:
    """A site that nobody has described yet, and a terminal of its owner."""

    site: Embedded
    shell: Shell

    @property
    def access(self) -> list[str]:
        """The options by which the site is reached."""
        names = {"--ca-file": "ca.pem", "--token-file": "token", "--ssh-key": "id_ed25519"}
        names |= {"--bmc-password-file": "bmc-password"}
        return [
            "--forwards",
            str(self.site.runtime / "forwards"),
            *(word for option, name in names.items() for word in (option, str(self.site.runtime / name))),
        ]

    @property
    def unattended(self) -> list[str]:
        """The options by which the site is reached without any question."""
        return [*self.access, "--no-questions", "--known-hosts", str(self.site.runtime / "known_hosts")]

    def api(self, method: str, path: str, **params: str) -> None:
        """Somebody changes the site through its API."""
        api = self.site.inventory.model.cluster.api
        assert api is not None
        token = (self.site.runtime / "token").read_text()
        words = ["curl", "--silent", "--fail", "--cacert", str(self.site.runtime / "ca.pem"), "--request", method]
        words += ["--header", f"Authorization: PVEAPIToken={api.token_id}={token}"]
        words += [word for key, value in params.items() for word in ("--data", f"{key}={value}")]
        subprocess.run([*words, f"https://{api.endpoints[0]}/api2/json{path}"], check=True, timeout=BACKSTOP)


@contextmanager
def undescribed(place: Path, played: str) -> Iterator[Somebody]:
    """A running site that the simulator plays from this text."""
    with new_shell(place) as shell, pytest.MonkeyPatch.context() as patch:
        patch.setenv("PVEHA_RUNTIME", shell.environment["PVEHA_RUNTIME"])
        path = place / "played.yml"
        path.write_text(played)
        site = start(load(path), speed=1)
        patch.undo()
        try:
            yield Somebody(site, shell)
        finally:
            site.stop()


@pytest.fixture(scope="module")
def somebody(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Somebody]:
    """One site for all tests here that write an inventory of their own."""
    with undescribed(tmp_path_factory.mktemp("somebody"), FIVE) as site:
        yield site


def described(somebody: Somebody, name: str, *words: str) -> tuple[Done, Path]:
    """``pveha init`` has written an inventory of that name without any question."""
    done = somebody.shell.pveha("init", f"https://{INSIDE}", *somebody.unattended, "--output", name, *words)
    assert done.code == 0, done.out + done.err
    assert "times `guess:`" in done.out
    return done, somebody.shell.place / name


def typed(shell: Shell, answers: list[str], *words: str) -> subprocess.CompletedProcess[str]:
    """``pveha`` with these words, and somebody who types these answers."""
    return subprocess.run(
        [sys.executable, "-m", "pytest_pveha", *words],
        cwd=shell.place,
        env=shell.environment,
        input="\n".join(answers) + "\n",
        capture_output=True,
        text=True,
        timeout=BACKSTOP,
        check=False,
    )


@pytest.mark.slow
def test_from_nothing_to_a_plan(somebody: Somebody) -> None:
    """The site is ready and planned for as it was described; only the consent was added."""
    done, path = described(somebody, "whole.yml", "--list-guests")
    model = load(path).model
    assert list(model.nodes) == ["alpha", "beta", "gamma", "delta", "epsilon"]
    assert {guest.id: guest.tier for guest in model.guests} == {
        "vm:201": "gold",
        "vm:202": "gold",
        "vm:203": "silver",
        "ct:204": "gold",
        "vm:205": "gold",
    }
    assert {probe.kind for guest in model.guests for probe in guest.probes} == {"http", "agent"}
    assert {name for name in model.networks} >= {
        "corosync0",
        "corosync1",
        "ceph_public",
        "ceph_cluster",
        "bmc",
        "guest",
    }
    assert [node.room for node in model.nodes.values()] == ["a", "a", "b", "b", "c"]
    assert model.quorum_device is not None
    assert (model.quorum_device.host, model.quorum_device.algorithm) == ("10.99.9.9", "lms")
    assert list(model.storages) == ["vault"]
    assert model.replication is not None
    assert model.backup is not None
    assert f"next:    pveha check {path.name}" in done.lines

    checked = somebody.shell.pveha("check", path)
    assert checked.code == 0, checked.out + checked.err

    add_consent(somebody.shell, path, "-k", "test_power_loss_of_one_node")
    plan = somebody.shell.pveha("plan", path, "-k", "test_power_loss_of_one_node", "--json", "plan.json")
    assert plan.code == 0, plan.out + plan.err
    tests = json.loads((somebody.shell.place / "plan.json").read_text())["tests"]
    assert [test["id"].partition("[")[0] for test in tests] == [
        "suites/nodes/test_power_loss.py::test_power_loss_of_one_node"
    ] * 5
    assert f"GRANTED now: all {len(tests)}; nothing was touched" in plan.lines


@pytest.mark.slow
def test_a_short_inventory_and_one_standing_consent_outlast_changed_guests(tmp_path: Path) -> None:
    """What the plan proposes is granted when pasted, and stays so when a guest is switched off or leaves HA."""
    with undescribed(tmp_path, OFFICE) as site:
        _, path = described(site, "office.yml")
        assert len(path.read_text().splitlines()) <= 60
        assert [guest.id for guest in load(path).written.guests] == ["ct:110", "ct:111", "ct:112"]
        selection = ("-k", "test_power_loss_of_one_node")
        first = site.shell.pveha("plan", path, "--consent", *selection)
        assert (first.code, "REFUSED" in first.out) == (1, False), first.out
        add_consent(site.shell, path, "--standing", "daily 00:00-24:00 UTC", *selection)
        granted = path.read_text()

        site.api("PUT", "/cluster/ha/resources/vm:104", state="disabled")
        site.api("DELETE", "/cluster/ha/resources/vm:100")
        for _ in range(20):  # HA takes some rounds to stop the guest
            if (done := site.shell.pveha("plan", path, *selection)).code == 0:
                break
        assert done.code == 0, done.out + done.err

        path.write_text(re.sub(r"  clean_stops: .*\n", "", granted))
        done = site.shell.pveha("plan", path, "--consent", *selection)
        assert (done.code, "GRANTED now" in done.out) == (1, False), done.out


@pytest.mark.slow
def test_what_has_changed_since(somebody: Somebody) -> None:
    """Each change is told by its key, and only --write changes the inventory, which keeps what people wrote."""
    _, path = described(somebody, "update.yml", "--list-guests")
    path.write_text(path.read_text().replace("gold: {rto: 10 min}", "gold: {rto: 5 min}   # promised in 2026"))
    before = path.read_text()
    done = somebody.shell.pveha("init", "--update", path)
    assert (done.code, done.lines) == (0, ["nothing has changed on five-nodes"]), done.err
    somebody.api("POST", "/cluster/ha/resources", sid="vm:210")
    somebody.api("DELETE", "/cluster/ha/rules/db")
    try:
        done = somebody.shell.pveha("init", "--update", path)
        assert done.code == 1, done.err
        assert any(line.startswith("guests.vm:210: new: {name: build-box, tier: gold, ") for line in done.lines)
        assert "guests.vm:203.preferred_node: gone, was gamma" in done.lines
        assert any(line.startswith("rules: gone, was {db: ") for line in done.lines)
        assert path.read_text() == before
        assert somebody.shell.pveha("init", "--update", "--write", path).code == 0
        assert "gold: {rto: 5 min}   # promised in 2026" in path.read_text()
        listed = {guest.id: guest.preferred_node for guest in load(path).model.guests}
        assert (listed["vm:203"], "vm:210" in listed) == (None, False)
        assert somebody.shell.pveha("init", "--update", path).code == 0
    finally:
        somebody.api("DELETE", "/cluster/ha/resources/vm:210")
        rule = {"resources": "vm:203", "nodes": "gamma:2,delta:1", "strict": "1"}
        somebody.api("POST", "/cluster/ha/rules", type="node-affinity", rule="db", **rule)


@pytest.mark.slow
def test_a_copy_to_rehearse_with(somebody: Somebody) -> None:
    """The simulated copy has the site's guests, storages, links, bonds and rules."""
    _, path = described(somebody, "copied.yml")
    done = somebody.shell.pveha("simulate", path)
    assert done.code == 0, done.err
    copy = load(somebody.shell.place / "copied.rehearsal.yml")
    assert copy.simulated
    assert copy.model.evidence.signing_key is not None
    assert copy.model.evidence.signing_key.path(copy.base) == path.with_suffix(".signing-key")
    simulator = copy.model.simulator
    assert simulator is not None
    assert (simulator.links, list(simulator.rules), list(simulator.storages)) == (
        2,
        ["db"],
        ["vault", "vms", "local-zfs"],
    )
    assert {name: (bond.members, bond.mode, bond.carries) for name, bond in simulator.bonds.items()} == {
        "bond0": (("eno1", "eno2"), "active-backup", ("guest",)),
        "bond1": (("eno3", "eno4"), "802.3ad", ("corosync1",)),
    }
    assert done.lines[-1].endswith("copied.rehearsal.yml --preset acceptance")
    assert [(guest.id, guest.node) for guest in simulator.guests][-1] == ("vm:210", "gamma")
    again = somebody.shell.pveha("simulate", path)
    assert again.code == 4
    assert "exists already, and no file is overwritten" in again.err


@pytest.mark.slow
def test_groups_and_redfish(tmp_path: Path) -> None:
    """Proxmox VE 8 has groups instead of rules, and a BMC may speak only Redfish."""
    with undescribed(tmp_path, EIGHT) as site:
        done, path = described(site, "eight.yml", "--list-guests")
    assert "not read" not in done.out
    model = load(path).model
    assert {(node.bmc.driver if node.bmc else "") for node in model.nodes.values()} == {"redfish"}
    assert [(guest.id, guest.preferred_node) for guest in model.guests] == [("vm:101", "pve1")]
    assert site.shell.pveha("simulate", path).code == 0
    simulator = load(tmp_path / "eight.rehearsal.yml").model.simulator
    assert simulator is not None
    assert (simulator.version, list(simulator.groups)) == ("8.4.14", ["left"])
    assert [guest.settings for guest in simulator.guests] == [{}, {"ide2": "local:iso/debian.iso,media=cdrom"}]


@pytest.mark.slow
def test_without_ssh(somebody: Somebody, tmp_path: Path) -> None:
    """What only the nodes know is marked as not read, each node is asked to log in once, and the rest is there."""
    key = tmp_path / "key"
    key.write_text("no key\n")
    key.chmod(0o600)
    done, path = described(somebody, "api-only.yml", "--list-guests", "--ssh-key", str(key))
    model = load(path).model
    assert [node.bmc for node in model.nodes.values()] == [None] * 5
    assert len(model.guests) == 5
    assert len([line for line in done.lines if line.startswith("not read: nodes.")]) == 5
    assert path.read_text().count("# not read: bmc: ") == 5


@pytest.mark.slow
def test_no_host_key_is_used_before_it_is_confirmed(somebody: Somebody, tmp_path: Path) -> None:
    """The user's own known_hosts confirms a key, and so does the inventory for ``--update``."""
    first, *others = (somebody.site.runtime / "known_hosts").read_text().splitlines(keepends=True)
    known_hosts = tmp_path / ".ssh" / "known_hosts"
    path = somebody.shell.place / "known.yml"
    known_hosts.parent.mkdir()
    known_hosts.write_text("".join(others))
    shell = Shell(somebody.shell.place, {**somebody.shell.environment, "HOME": str(tmp_path)})
    words = ["init", f"https://{INSIDE}", *somebody.access, "--no-questions", "--output", path]
    refused = shell.pveha(*words)
    assert (refused.code, refused.out.count("SHA256:"), path.exists()) == (4, 1, False)

    known_hosts.write_text("".join([first, *others]))
    assert shell.pveha(*words).code == 0
    assert {file.stat().st_mode & 0o777 for file in (path, path.with_suffix(".found.yml"))} == {0o600}

    known_hosts.unlink()
    path.write_text(path.read_text().replace(first.split()[-1], others[0].split()[-1]))
    refused = shell.pveha("init", "--update", "--write", "--no-questions", path)
    assert (refused.code, refused.out.count("SHA256:")) == (4, 1)
    assert sshsig.owner(path.with_suffix(".signing-key")) == load(path).model.evidence.signer


@pytest.mark.slow
def test_somebody_answers(somebody: Somebody) -> None:
    """Keys are confirmed, a typed secret goes to a file of ours, and answers replace the marks."""
    shell = somebody.shell
    runtime = somebody.site.runtime
    answers = [
        (runtime / "token").read_text(),
        "y",  # the certificate
        "y",  # the host keys
        "pveha",
        (runtime / "bmc-password").read_text(),
        *("soon", "4 min", ""),  # the RTO of both tiers
        "y",  # rooms, feeds and switches
        *("room-1", "feed-a, feed-b"),
        *("room-1", "") * 4,  # the same feeds
        *("ups-1", "ups-2"),
        *["sw-1"] * 6,
        *("J. Doe", "Head of Operations"),
        *("", "ha team", "ha@example.org"),  # a signing key
    ]
    files = ["--forwards", str(runtime / "forwards"), "--ssh-key", str(runtime / "id_ed25519")]
    done = typed(shell, answers, "init", f"https://{INSIDE}", *files, "--output", "asked.yml")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "pveum user token add pveha@pve run --privsep 0" in done.stdout
    assert "pveum user token add pveha@pve run --privsep 1 --expire " in done.stdout
    text = (shell.place / "asked.yml").read_text()
    assert answers[0] not in text
    assert "token_secret: file:10.99.0.11.api-token" in text
    assert (shell.place / "10.99.0.11.api-token").stat().st_mode & 0o777 == 0o600
    assert {"/10.99.0.11.api-token", "/asked.signing-key"} <= set((shell.place / ".gitignore").read_text().split())
    model = load(shell.place / "asked.yml").model
    assert {(node.room, node.feed) for node in model.nodes.values()} == {("room-1", ("feed-a", "feed-b"))}
    assert (model.evidence.operator, model.evidence.approver) == ("J. Doe", "Head of Operations")
    assert {network.switch for network in model.networks.values()} == {("sw-1",)}
    assert {tier: promise.rto for tier, promise in model.objectives.tiers.items()} == {"gold": 240, "silver": 600}
    assert model.evidence.signing_key is not None
    assert sshsig.owner(model.evidence.signing_key.path(shell.place)) == model.evidence.signer == "ha@example.org"
    assert shell.pveha("init", "--update", "asked.yml").code == 0


@pytest.mark.slow
def test_a_site_that_forbids_root_logins(somebody: Somebody) -> None:
    """Any user but root works through sudo, also when the site is read again."""
    done, path = described(somebody, "sudo.yml", "--ssh-user", "pveha")
    assert "not read" not in done.out
    assert {(node.ssh.user, node.ssh.sudo) for node in load(path).model.nodes.values()} == {("pveha", True)}
    assert somebody.shell.pveha("init", "--update", path).code == 0


@pytest.mark.slow
def test_nodes_on_another_ssh_port_behind_a_jump_host(
    somebody: Somebody, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    runtime = somebody.site.runtime
    path = tmp_path / "jump.yml"
    forwards = tmp_path / "forwards"
    forwards.write_text((runtime / "forwards").read_text().replace(":22 ", ":2222 "))
    monkeypatch.setitem(somebody.shell.environment, "HOME", str(tmp_path))
    (tmp_path / ".ssh").mkdir()
    with closing(Server(tmp_path, asyncssh.read_private_key(runtime / "id_ed25519"))) as jump:
        words = ["init", f"https://{INSIDE}", *somebody.access, f"--forwards={forwards}", f"--output={path}"]
        words += ["--no-questions", "--ssh-port=2222", f"--ssh-jump=me@localhost:{jump.port}"]
        (tmp_path / ".ssh" / "known_hosts").touch()
        assert (somebody.shell.pveha(*words).code, jump.logins) == (4, 0)
        of_nodes = (runtime / "known_hosts").read_text()
        (tmp_path / ".ssh" / "known_hosts").write_text(f"{of_nodes}[localhost]:{jump.port} {public(jump.host_key)}\n")
        done = somebody.shell.pveha(*words)
        assert done.code == 0, done.err
    for node in load(path).model.nodes.values():
        assert node.ssh.jump == f"me@localhost:{jump.port}"
        assert node.bmc is not None  # only its shell tells that


@pytest.mark.slow
def test_an_unconfirmed_certificate_gets_nothing(somebody: Somebody) -> None:
    """Neither without an answer nor after a no is the token sent, or a file written."""
    shell = somebody.shell
    runtime = somebody.site.runtime
    words = ["init", INSIDE, "--forwards", str(runtime / "forwards"), "--token-file", str(runtime / "token")]
    words += ["--output", "never.yml"]
    refused = typed(shell, ["n"], *words)
    assert refused.returncode == 4
    assert "nothing was sent there" in refused.stderr
    unasked = shell.pveha(*words, "--no-questions")
    assert unasked.code == 4
    fingerprint = re.search(r"--fingerprint ([0-9A-F:]{95})$", unasked.err.strip())
    assert fingerprint is not None, unasked.err
    assert not (shell.place / "never.yml").exists()
    wrong = shell.pveha(*words, "--no-questions", "--fingerprint", "00:" * 31 + "00")
    assert wrong.code == 6
    assert "is not the one in the inventory" in wrong.err


@pytest.mark.slow
def test_no_file_is_overwritten(somebody: Somebody) -> None:
    """An existing inventory stops the description early, and the message says what to type instead."""
    path = somebody.shell.place / "mine.yml"
    path.write_text("mine\n")
    words = ["init", INSIDE, *somebody.access, "--no-questions", "--output", "mine.yml"]
    done = somebody.shell.pveha(*words)
    assert done.code == 4
    assert "pveha init --update mine.yml" in done.err
    assert path.read_text() == "mine\n"


@pytest.mark.slow
def test_mistakes_on_the_command_line(shell: Shell) -> None:
    """Each gets one line that says what is wrong."""
    for words, why in (
        (["http://pve1.example"], "isn't an API address"),
        (["https://pve1.example:99999"], "isn't an API address"),
        (["--update", str(SIMULATED)], "is simulated"),
        (["--update", "none.yml"], "there is no such file"),
        (["--write", "https://pve1.example"], "--write needs --update"),
        (["https://pve1.example", "--forwards", "none"], "cannot be read"),
    ):
        done = shell.pveha("init", *words)
        assert done.code == 4, shlex.join(words)
        assert why in done.err
        assert len(done.err.splitlines()) == 1


@pytest.mark.slow
def test_the_inventory_is_also_short_with_ceph_and_without_bmcs(tmp_path: Path) -> None:
    played = OFFICE + "  bmcs: [{state: absent}]\n  storages: {vms: {type: rbd}}\nceph: {}\n"
    with undescribed(tmp_path, played) as site:
        _, path = described(site, "office.yml")
    assert [node.bmc for node in load(path).model.nodes.values()] == [None] * 3
    assert len(path.read_text().splitlines()) <= 60
