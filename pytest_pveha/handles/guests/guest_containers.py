"""The Docker and Podman containers that run in a guest, and what would start each after a boot.

Sources: Docker's manual "Start containers automatically", podman-run(1) for ``--restart``, and podman-systemd.unit(5).
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from enum import Enum, auto
from pathlib import PurePosixPath
from typing import Final, NamedTuple

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.guests.agent import CannotRun, Inside
from pytest_pveha.handles.guests.guest_system import ProgramFailed, output_of, run_program
from pytest_pveha.handles.guests.guest_units import State, Unit, properties_of
from pytest_pveha.terms.autostart import container_name

DOCKER_UNITS: Final = {"docker.service": "docker", "snap.docker.dockerd.service": "/snap/bin/docker"}
"""Docker's daemons, each with its client."""

_PODMAN: Final = "podman"
_PODMAN_RESTART: Final = "podman-restart.service"
_PODMAN_SCOPE = re.compile(r"libpod-[0-9a-f]{64}\.scope")
_FIELDS: Final = (
    ".Name", ".Path", ".Args", ".Config.Image", ".HostConfig.RestartPolicy.Name", ".Config.Labels",
    ".State.Status", ".State.StartedAt", ".RestartCount",
)  # fmt: skip
_RUNNING: Final = "running"
_FORMAT: Final = "[" + ",".join("{{json " + field + "}}" for field in _FIELDS) + "]"
_LASTING_POLICIES: Final = ("always", "unless-stopped")
_SHELLS: Final = frozenset({"sh", "ash", "bash", "dash", "zsh", "fish"})
_LABELS_OF_MANAGERS: Final = (
    "com.docker.swarm.task", "io.kubernetes.", "com.hashicorp.nomad.", "com.gitlab.gitlab-runner.",
    "supervisor_managed", "devcontainer.", "com.github.containers.toolbox",
)  # fmt: skip
"""How the labels begin by which orchestrators, CI runners and developers' tools mark their containers."""
_COMPOSE_FOLDER: Final = "com.docker.compose.project.working_dir"
_WORD = re.compile(r"[^\s;=\"']+")


class StartedBy(Enum):
    POLICY = auto()
    ANOTHER_PROGRAM = auto()
    """A unit, an orchestrator or a person at a shell runs it when that is needed, maybe under another name."""
    NOTHING = auto()


class _Container(NamedTuple):
    name: str
    program: str
    arguments: Sequence[str] | None
    image: str
    policy: str
    labels: Mapping[str, str] | None
    status: str = _RUNNING
    started_at: str = ""
    restarts: int = 0
    is_young: bool = False
    """Whether it has run for less than a minute."""


class _Service(NamedTuple):
    name: str
    words: frozenset[str]
    """Those of its commands."""
    folder: str


def container_states(
    inside: Inside, deadline: Deadline, units: Mapping[str, Unit], *, has_dockerd: bool
) -> dict[str, Unit]:
    """Return the containers that run or are being restarted, by names such as ``Docker container web``."""
    states = {}
    for client in _clients(units, has_dockerd=has_dockerd):
        for container in _inspected(inside, deadline, client):
            name = _full_name(client, container.name)
            state = State.RUNNING if container.status == _RUNNING else State.CHANGING
            has_policy = container.policy in _LASTING_POLICIES
            states[name] = Unit(
                name, state, is_enabled=has_policy, process=container.started_at, restarts=container.restarts
            )
    return states


def container_starts(
    inside: Inside, deadline: Deadline, units: Mapping[str, Unit], *, has_dockerd: bool
) -> dict[str, StartedBy]:
    """Return what would start each running container after a boot. Those of rootless engines aren't listed."""
    starts = {}
    for client in _clients(units, has_dockerd=has_dockerd):
        containers = list(filter(_stays, _inspected(inside, deadline, client)))
        lacks_policy = any(container.policy not in _LASTING_POLICIES for container in containers)
        services = _services(inside, deadline, units) if lacks_policy or client == _PODMAN else []
        obeys_policies = client != _PODMAN or any(service.name == _PODMAN_RESTART for service in services)
        for container in containers:
            started_by = StartedBy.NOTHING
            if _is_managed(container) or any(_runs(service, container) for service in services):
                started_by = StartedBy.ANOTHER_PROGRAM
            elif obeys_policies and container.policy in _LASTING_POLICIES:
                started_by = StartedBy.POLICY
            starts[_full_name(client, container.name)] = started_by
    return starts


def _clients(units: Mapping[str, Unit], *, has_dockerd: bool) -> list[str]:
    """Return the clients of the engines that run. Asking an idle Docker would start it."""
    running = {name for name, unit in units.items() if unit.state is State.RUNNING}
    clients = [client for name, client in DOCKER_UNITS.items() if name in running]
    if has_dockerd and not clients and "docker.socket" not in running:
        clients.append("docker")
    if any(map(_PODMAN_SCOPE.fullmatch, running)):
        clients.append(_PODMAN)
    return clients


def _full_name(client: str, name: str) -> str:
    return container_name("Podman" if client == _PODMAN else "Docker", name)


def _stays(container: _Container) -> bool:
    """Return whether it runs, and isn't restarted again and again. No boot has to bring back one that is."""
    return container.status == _RUNNING and not (container.restarts and container.is_young)


def _listed(inside: Inside, deadline: Deadline, client: str) -> dict[str, str]:
    """Return each container's status, such as ``Up 5 seconds``. Docker also lists those that it is restarting."""
    with suppress(CannotRun, ProgramFailed):  # their scopes are still counted
        lines = output_of(inside, deadline, client, "ps", "--format", "{{.Names}} {{.Status}}").splitlines()
        return {name: status for name, _, status in (line.partition(" ") for line in lines) if name}
    return {}


def _inspected(inside: Inside, deadline: Deadline, client: str) -> Iterator[_Container]:
    names = _listed(inside, deadline, client)
    if not names:
        return
    # the exit code is 1 if one of them has just ended
    shown = run_program(inside, deadline, client, "container", "inspect", "--format", _FORMAT, *names).out
    for line in shown.splitlines():
        with suppress(ValueError, TypeError):  # a warning of the client
            container = _Container(*json.loads(line))
            name = container.name.removeprefix("/")
            yield container._replace(name=name, is_young="second" in names.get(name, ""))


def _services(inside: Inside, deadline: Deadline, units: Mapping[str, Unit]) -> list[_Service]:
    """Return the services that are enabled or still run. The latter answer for their containers themselves."""
    if not units:  # it has another init system
        return []
    loaded = {name for name in units if name.endswith(".service")}
    wanted = "Id,ExecStartPre,ExecStart,WorkingDirectory,WantedBy,RequiredBy"
    shown = output_of(inside, deadline, "systemctl", "show", "-p", wanted, "--", *sorted({*loaded, _PODMAN_RESTART}))
    services = []
    for block in shown.split("\n\n"):
        values = properties_of(block)
        name = values.get("Id", "")
        is_running = name in units and units[name].state in (State.RUNNING, State.CHANGING)
        if is_running or values.get("WantedBy") or values.get("RequiredBy"):
            commands = " ".join(line for line in block.splitlines() if line.startswith("ExecStart"))
            folder = values.get("WorkingDirectory", "").lstrip("!-")
            services.append(_Service(name, frozenset(_WORD.findall(commands)), folder.rstrip("/")))
    return services


def _is_managed(container: _Container) -> bool:
    last_word = [container.program, *(container.arguments or ())][-1]
    is_a_shell = PurePosixPath(last_word).name in _SHELLS and " " not in last_word
    is_part_of_a_pod = re.fullmatch(r"[0-9a-f]{12}-(?:infra|service)", container.name) is not None
    has_manager = any(label.startswith(_LABELS_OF_MANAGERS) for label in container.labels or ())
    return is_a_shell or is_part_of_a_pod or has_manager


def _runs(service: _Service, container: _Container) -> bool:
    """Return whether the service's commands name the container or its Compose project."""
    labels = container.labels or {}
    if labels.get("PODMAN_SYSTEMD_UNIT") == service.name:
        return True
    programs = {PurePosixPath(word).name for word in service.words}
    if programs.isdisjoint({"docker", "docker-compose", _PODMAN, "podman-compose"}):
        return False
    if folder := labels.get(_COMPOSE_FOLDER):
        names_folder = any(PurePosixPath(word).is_relative_to(folder) for word in service.words)
        if names_folder or service.folder == folder:
            return True
    has_random_name = "run" in service.words and "--name" not in service.words
    return container.name in service.words or (has_random_name and container.image in service.words)
