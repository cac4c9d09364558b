"""Which ports and programs of a login, and which containers, no boot would start."""

import json

import pytest

from pytest_pveha.handles.guests.agent import Inside, ProgramResult
from pytest_pveha.observe.offers import Offer, read_offer
from pytest_pveha.terms.autostart import how_to_start_at_boot
from tests.support.fake_site import NOW, fake, fake_observer

LOGIN = "/user.slice/user-0.slice/session-3.scope"
MANAGER = "/user.slice/user-1000.slice/user@1000.service"
DOCKER = "docker.service"
PODMAN = f"libpod-{1:064x}.scope"
COMPOSE = {"com.docker.compose.project.working_dir": "/srv/shop"}
GREP = f"/proc/self/stat:9 (grep) R 1 {'0 ' * 17}9000000 0\n"
"""Our own process, which each guest with a shell lists."""


def offered(replies: dict[str, str]) -> Offer:
    def run(words: tuple[str, ...]) -> ProgramResult:
        return ProgramResult(0, ({"/bin/sh -c": GREP} | replies).get(" ".join(words[:2]), ""), "", NOW, NOW)

    inside = fake(Inside, sid="ct:1", node="n1", run=run, is_windows=False)  # type: ignore[type-abstract]
    return read_offer(fake_observer(inside=lambda sid, node: inside), "ct:1", "n1")


def on_loopback(port: int, program: str, group: str, linger: str = "no") -> Offer:
    holder = f'users:(("{program}",pid=286,fd=3)) uid:1000'
    return offered(
        {
            "grep -hE": f"local_address\n 0: 0100007F:{port:04X} 00000000:0000 0A 0:0 0:0 0 0 0 77 1\n",
            "/bin/sh -c": f"tcp LISTEN 0 128 127.0.0.1:{port} *:* {holder} ino:77 sk:5 cgroup:{group} <->\n{GREP}",
            "systemctl list-units": "user@1000.service loaded active running User\n",
            "loginctl show-user": f"Linger={linger}\n",
        }
    )


@pytest.mark.parametrize(
    ("port", "program", "group", "is_service"),
    [
        pytest.param(3000, "node", LOGIN, True, id="nohup"),
        pytest.param(3000, "node", "/.lxc", True, id="pct enter"),
        pytest.param(3000, "node", f"{MANAGER}/tmux-spawn-1f.scope", True, id="tmux"),
        pytest.param(3000, "node", f"{MANAGER}/app.slice/shop.service", True, id="a user's unit"),
        pytest.param(3000, "sshd-session", LOGIN, False, id="forward"),
        pytest.param(6010, "sshd", LOGIN, False, id="X11"),
        pytest.param(41234, "code-server", LOGIN, False, id="random port"),
    ],
)
def test_a_logins_fixed_port_would_stay_down(port: int, program: str, group: str, is_service: bool) -> None:
    offer = on_loopback(port, program, group)
    assert (offer.ports, offer.would_stay_down) == (({port}, {f"port {port}"}) if is_service else (set(), set()))


def test_a_boot_starts_the_units_of_a_user_who_lingers_but_not_that_users_tmux() -> None:
    offer = on_loopback(3000, "node", f"{MANAGER}/app.slice/shop.service", linger="yes")
    assert (offer.ports, offer.would_stay_down) == ({3000}, set())
    assert on_loopback(3000, "node", f"{MANAGER}/tmux-spawn-1f.scope", linger="yes").would_stay_down == {"port 3000"}


def test_a_port_that_only_one_reading_has_prevents_no_stop() -> None:
    earlier = on_loopback(3001, "node", LOGIN)
    later = on_loopback(3000, "node", LOGIN)
    assert (earlier.lasting(later).would_stay_down, later.lasting(later).would_stay_down) == (set(), {"port 3000"})


def process(pid: int, name: str, group: str = LOGIN, *, parent: int = 1, age: int = 7200, state: str = "S") -> str:
    stat = f"{pid} ({name}) {state} {parent} {'0 ' * 17}{(90000 - age) * 100} 0"
    return f"/proc/{pid}/stat:{stat}\n/proc/{pid}/cgroup:0::{group}\n"


def running(*lines: str, units: str = "cron.service loaded active running Cron\n", tables: str = "") -> Offer:
    replies = {"grep -hE": f"local_address\n{tables}", "systemctl list-units": units}
    return offered(replies | {"/bin/sh -c": "".join([*lines, GREP])})


@pytest.mark.parametrize("group", [LOGIN, "/.lxc", f"{MANAGER}/tmux-spawn-1f.scope"])
def test_a_logins_worker_would_stay_down(group: str) -> None:
    logins = [process(2, "sshd-session", group), process(3, "tmux: server", group), process(4, "bash", group, parent=3)]
    offer = running(*logins, process(5, "python3", group, parent=4))
    assert offer.lasting(offer).would_stay_down == {"program python3"}
    assert running(*logins).lasting(offer).would_stay_down == set()
    remedy = how_to_start_at_boot(offer.would_stay_down)
    assert remedy == "either stop program python3 or let an enabled service start that"


@pytest.mark.parametrize(
    "lines",
    [
        pytest.param([process(2, "python3", age=3500)], id="young"),
        pytest.param([process(2, "python3", state="T")], id="suspended"),
        pytest.param([process(2, "python3", "/system.slice/bot.service")], id="service"),
        pytest.param([process(2, "sudo"), process(3, "less"), process(4, "htop"), process(5, "ssh-agent")], id="tools"),
        pytest.param([process(2, "nvim"), process(3, "gopls", parent=2)], id="an editor's helper"),
        pytest.param([process(2, "crond"), process(3, "rsync", parent=2)], id="cron's job"),
        pytest.param([process(2, "xfce4-session"), process(3, "firefox")], id="desktop"),
    ],
)
def test_what_is_no_worker_prevents_no_stop(lines: list[str]) -> None:
    assert running(*lines).would_stay_down == set()


def test_a_logins_port_stands_only_for_the_programs_of_that_login() -> None:
    socket = f"tcp LISTEN 0 128 *:3000 *:* ino:77 sk:5 cgroup:{LOGIN} <->\n"
    tables = " 0: 00000000:0BB8 00000000:0000 0A 0:0 0:0 0 0 0 77 1\n"
    offer = running(socket, process(2, "node"), process(3, "php", "/.lxc"), tables=tables)
    assert offer.would_stay_down == {"port 3000", "program php"}


def test_a_cluster_manager_starts_only_units() -> None:
    others = frozenset({"port 3000", "program php", "Docker container web"})
    offer = Offer(units=frozenset({"keepalived.service", "haproxy.service"}), not_enabled=others | {"haproxy.service"})
    assert offer.would_stay_down == others


@pytest.mark.parametrize(
    ("units", "stays_down"),
    [
        ("", True),
        ("moby.service loaded active running D\n", True),
        ("docker.socket loaded active listening D\n", False),
    ],
    ids=["no systemd", "another unit", "an idle Docker beside a rootless one"],
)
def test_docker_is_asked_if_its_daemon_runs(units: str, stays_down: bool) -> None:
    replies = {
        "grep -hE": "local_address\n",
        "/bin/sh -c": process(2, "dockerd", "/") + GREP,
        "systemctl list-units": units,
        "docker ps": "web\n",
        "docker container": json.dumps(["/web", "/app", [], "shop:1", "no", {}]),
    }
    offer = offered(replies)
    assert offer.is_from_inside
    assert offer.would_stay_down == ({"Docker container web"} if stays_down else set())


def unit(command: str, name: str = "shop.service", wanted_by: str = "multi-user.target", folder: str = "") -> str:
    return f"Id={name}\nExecStart={{ argv[]={command} ; pid=0 }}\nWantedBy={wanted_by}\nWorkingDirectory={folder}"


@pytest.mark.parametrize(
    ("engine", "container", "service", "stays_down"),
    [
        (DOCKER, {}, "", True),
        (DOCKER, {"policy": "on-failure"}, "", True),
        (DOCKER, {"policy": "unless-stopped"}, "", False),
        (DOCKER, {"program": "/bin/bash"}, "", False),
        (DOCKER, {"labels": {"com.docker.swarm.task.id": "1"}}, "", False),
        (DOCKER, {}, unit("/usr/bin/docker start -a web"), False),
        (DOCKER, {}, unit("/usr/bin/docker run --rm shop:1"), False),
        (DOCKER, {}, unit("/usr/bin/docker run --name other shop:1"), True),
        (DOCKER, {}, unit("/usr/bin/docker start web", wanted_by=""), True),
        (DOCKER, {"labels": COMPOSE}, unit("/usr/bin/docker compose up -d", folder="/srv/shop"), False),
        (DOCKER, {"labels": COMPOSE}, unit("/usr/bin/docker compose -f /srv/shop/compose.yml up"), False),
        (DOCKER, {"labels": COMPOSE}, unit("/usr/bin/docker compose up -d", folder="/srv/other"), True),
        (PODMAN, {"policy": "always"}, "", True),
        (PODMAN, {"policy": "always"}, unit("/usr/bin/podman start --all", "podman-restart.service"), False),
        (PODMAN, {"labels": {"PODMAN_SYSTEMD_UNIT": "shop.service"}}, unit("/srv/start"), False),
    ],
)
def test_a_container_needs_a_policy_or_a_unit(engine: str, container: dict, service: str, stays_down: bool) -> None:
    usual = {"name": "/web", "program": "/app", "arguments": [], "image": "shop:1", "policy": "no", "labels": None}
    client = "docker" if engine == DOCKER else "podman"
    replies = {
        "grep -hE": "local_address\n",
        "systemctl list-units": f"{engine} loaded active running Engine\n",
        "systemctl show": f"Id={DOCKER}\nWantedBy=multi-user.target\n\n{service}\n",
        f"{client} ps": "web\n",
        f"{client} container": json.dumps(list((usual | container).values())),
    }
    assert offered(replies).would_stay_down == ({f"{client.title()} container web"} if stays_down else set())


@pytest.mark.parametrize(
    ("listed", "status", "is_expected"),
    [("Up 3 days", "running", True), ("Up 4 seconds", "running", False), ("Restarting (1)", "restarting", False)],
)
def test_no_boot_must_bring_back_a_container_that_crashes_already(listed: str, status: str, is_expected: bool) -> None:
    replies = {
        "systemctl list-units": f"{DOCKER} loaded active running Engine\n",
        "grep -hE": "local_address\n",
        "systemctl show": f"Id={DOCKER}\nWantedBy=multi-user.target\n",
        "docker ps": f"web {listed}\n",
        "docker container": json.dumps(["/web", "/app", [], "shop:1", "always", {}, status, "", 7]),
    }
    assert bool(offered(replies).named_containers) is is_expected


def test_a_restart_policy_needs_a_docker_that_starts_at_boot() -> None:
    replies = {
        "grep -hE": "local_address\n",
        "systemctl list-units": f"{DOCKER} loaded active running Engine\n",
        "systemctl show": f"Id={DOCKER}\nTriggeredBy=docker.socket\n",
        "docker ps": "web\n",
        "docker container": json.dumps(["/web", "/app", [], "shop:1", "always", {}]),
    }
    assert offered(replies).would_stay_down == {DOCKER}
