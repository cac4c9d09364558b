"""Play an acceptance or an update twice on copies of one site: to its end, and with an interruption.

After the interruption, the administrator types what the commands print.
"""

import json
import re
import shlex
import signal
from dataclasses import dataclass
from random import Random
from typing import Any

from ruamel.yaml import YAML

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world import guest_services
from pytest_pveha.sim.world.model import Guest
from pytest_pveha.sim.world.world import World
from pytest_pveha.terms.guest_id import GuestId
from tests.oracle.records import KILLED
from tests.proof.generated.first_nights import LIMIT, signed, tells_of_lost_service
from tests.proof.generated.histories import changes
from tests.proof.generated.histories.owner import INSTALL
from tests.support.in_process import commands
from tests.support.in_process.host import HOST
from tests.support.lasting_site import SITE, LastingSite, wait
from tests.support.one_run import small_site
from tests.support.warm_start import Ended

ACCEPTANCE = ("run", SITE, "--preset", "acceptance")
UPDATE = ("update", SITE, "--wait", "10 s", "--", *INSTALL)
_CONTINUE = ("update", "--continue", *UPDATE[1:])
VM = "vm:101"
CONTAINER = "ct:102"
BY_HAND = 5432
_SLOW = [{"port": 8080, "late": 70}]
"""A healthy service, which an early look would miss."""
_PRINTED = re.compile(r"^ +pveha ((?:run|update|heal) .*?)(?:   \(.*)?$", re.MULTILINE)
_ALARM = re.compile(r"DOWN NOW|MAY BE DOWN|came back from our restart without|heard no ARP packet")
_MOST_COMMANDS = 4


@dataclass(frozen=True)
class Setting:
    command: tuple[str, ...]
    started_by_hand: str
    """The guest with a service that no boot starts; empty on a healthy site."""


@dataclass(frozen=True)
class Case:
    setting: Setting
    way: str
    """``ctrl-c``; ``kill``, which leaves the supervisor alive; or ``kill-both``."""
    share: float
    """How far the command has come, by its time or by its restarts of production."""
    after_restart: int | None
    """Seconds from such a restart to the interruption; None if any moment will do."""
    unnoticed: int
    """Seconds until the administrator comes."""


def draw(seed: int) -> Case:
    chance = Random(f"interruption {seed}")
    command = chance.choice((ACCEPTANCE, UPDATE))
    losers = ("", CONTAINER, VM) if command == ACCEPTANCE else ("", CONTAINER)  # an update restarts no VM
    return Case(
        Setting(command, chance.choice(losers)),
        way=chance.choice(("ctrl-c", "kill", "kill-both")),
        share=chance.random(),
        after_restart=chance.choice((None, chance.randrange(20), chance.randrange(200))),
        unnoticed=chance.choice((2, 60, 900)),
    )


def inventory() -> dict[str, Any]:
    guests = [{"id": VM, "node": "pve1", "services": _SLOW}, {"id": CONTAINER, "node": "pve2", "services": _SLOW}]
    pair = {"nodes": {"pve1": {}, "pve2": {}}, "quorum_device": {"host": "192.0.2.9"}}
    site = small_site(guests=guests, boot_seconds=30) | pair
    site["objectives"]["tiers"]["gold"]["rto"] = "10 min"
    return site


@dataclass(frozen=True)
class Outcome:
    proven: set[str]
    has_lost_its_service: bool
    alarms: list[str]
    typed: list[str]
    moments: tuple[float, ...]
    """When the first command began, when it restarted production, and when it ended (seconds of the site's time)."""


class Administrator:
    def __init__(self, site: LastingSite, setting: Setting) -> None:
        self._site = site
        self._setting = setting
        self._typed: list[str] = []
        self._printed = ""
        if setting.started_by_hand:
            site.call(_start_by_hand, setting.started_by_hand)
        self._began = site.call(_seconds)

    def play_to_the_end(self) -> Outcome:
        assert self._is_over(self._type_and_accept_loss(*self._setting.command)), self._typed
        return self._outcome()

    def play_interrupted(self, case: Case, whole: Outcome) -> Outcome:
        began, *restarts, ended_at = whole.moments
        moment = began + case.share * (ended_at - began)
        if case.after_restart is not None:
            moment = restarts[int(case.share * len(restarts))] + case.after_restart
        self._site.call(_interrupt_at, moment, case.way)
        ended = self._type(*self._setting.command)
        self._site.call(_call_off)
        self._site.call(wait, case.unnoticed)
        if tells_of_lost_service(ended):
            ended = self._type_and_accept_loss(*self._next_command(self._type("heal", SITE, "--accept")))
        for _ in range(_MOST_COMMANDS):
            if ended.returncode == KILLED:
                ended = self._type_and_accept_loss("heal", SITE)
            elif self._is_over(ended):
                return self._outcome()
            ended = self._type_and_accept_loss(*self._next_command(ended))
        raise AssertionError(f"The printed commands lead nowhere: {self._typed}")

    def _is_over(self, ended: Ended) -> bool:
        """Return whether the command has succeeded, or its record only lacks what no run can prove."""
        if ended.returncode != 6 or "= acceptance record =" not in ended.output:
            return ended.returncode == 0
        record = json.loads(max(self._site.reports.glob("*/acceptance/*/acceptance.json")).read_text())
        states = {row["state"] for row in record["completeness"]["requirements"]}
        return "can't be proven here" in states and states.isdisjoint({"failed", "not proven yet"})

    def _type_and_accept_loss(self, *words: str) -> Ended:
        ended = self._type(*words)
        return self._type("heal", SITE, "--accept") if tells_of_lost_service(ended) else ended

    def _next_command(self, ended: Ended) -> list[str]:
        """Return the printed command, or else the first one again. A heal can't print that of an update."""
        if printed := _PRINTED.search(ended.out):
            return shlex.split(printed[1])
        return list(_CONTINUE if "update --continue" in " ".join(ended.output.split()) else self._setting.command)

    def _type(self, *words: str) -> Ended:
        ended = self._site.type(*words, limit=LIMIT)
        print(f"$ pveha {shlex.join(words)}\n{ended.output}exit code {ended.returncode}")
        self._typed.append(f"{shlex.join(words)} ({ended.returncode})")
        self._printed += " ".join(ended.output.split())
        self._site.call(wait, 2)  # folders are named after the second in which they were made
        return ended

    def _outcome(self) -> Outcome:
        site = self._site
        loser = self._setting.started_by_hand
        moments = (self._began, *self._restarts(), site.call(_seconds))
        alarms = _ALARM.findall(self._printed)
        self._type("acceptance", SITE)
        record = json.loads(max(site.reports.glob("*/acceptance/*/acceptance.json")).read_text())
        proven = {row["id"] for row in record["completeness"]["requirements"] if row["state"] == "proven"}
        return Outcome(proven, bool(loser) and site.call(_lacks_its_service, loser), alarms, self._typed, moments)

    def _restarts(self) -> list[float]:
        """Return when production was stopped. If a guest can lose a service, only its stops count."""
        sids = [self._setting.started_by_hand] if self._setting.started_by_hand else [VM, CONTAINER]
        guests = {GuestId.of(sid).vmid for sid in sids}
        stops = [line for line in self._site.truth if line["kind"] == "guest_process_stop" and line["vmid"] in guests]
        return [
            stop["at"] / SECOND for stop in stops if stop["why"] != "migrated" and stop["at"] > self._began * SECOND
        ]


def accept(site: LastingSite) -> None:
    """Give the site a record that an update can renew, and the consent for that."""
    site.type(*ACCEPTANCE, healthy=True, limit=LIMIT)
    site.call(changes.take_updates)
    proposal = site.type("update", SITE, "--consent", limit=LIMIT)
    site.write_inventory(inventory() | YAML(typ="safe").load(signed(proposal.output)))
    site.call(wait, 2)


# The rest runs in the site's process.


def _seconds(world: World) -> float:
    return world.timeline.now / SECOND


def _start_by_hand(world: World, sid: str) -> None:
    started_at = world.timeline.now

    def ports(usual: tuple[int, ...], guest: Guest) -> tuple[int, ...]:
        runs = guest.sid == sid and any(process.booted_at <= started_at for process in guest.processes.values())
        return (*usual, BY_HAND) if runs else usual

    world.points.replace("listening_ports", ports)


def _lacks_its_service(world: World, sid: str) -> bool:
    return BY_HAND not in guest_services.listening(world, world.guest_of(sid))


def _interrupt_at(world: World, moment: float, way: str) -> None:
    """Strike the next command in its first wait from that moment on."""
    (site,) = HOST.sites.values()
    usual_wait = site.kernel.wait

    def wait_or_strike(until: Any) -> None:
        if _seconds(world) >= moment:
            _call_off(world)
            if way == "ctrl-c":
                signal.raise_signal(signal.SIGINT)
            else:
                if way == "kill-both":
                    HOST.supervisors.clear()
                commands.kill()
        usual_wait(until)

    site.kernel.wait = wait_or_strike


def _call_off(world: World) -> None:
    (site,) = HOST.sites.values()
    vars(site.kernel).pop("wait", None)
