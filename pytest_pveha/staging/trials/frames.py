"""The network trial: a test guest on each node exchanges raw frames with the others, by ``programs/frames.pl``."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import ClassVar, Final, Self

from pytest_pveha.base.errors import ProtocolError, SiteError, Unreachable
from pytest_pveha.handles import programs
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.provision.batches import ASKING
from pytest_pveha.staging.provision.own_guest import OwnGuest
from pytest_pveha.staging.trials.networks import GuestNetwork, networks_of, untried
from pytest_pveha.staging.trials.received_frames import ReceivedFrames, judge
from pytest_pveha.staging.trials.survey import TrialSurvey
from pytest_pveha.staging.trials.trial import PlannedTrial
from pytest_pveha.staging.trials.trial_run import TrialRun
from pytest_pveha.terms.finding import some
from pytest_pveha.terms.production import NETWORK_TRIALS

NICS: Final = 16
"""Of one guest. Further networks get further guests, one after another."""
SILENCE: Final = 60
"""Rounds of a second without a frame that count as silence. Spanning tree may block a new port for 50 s."""
USUAL: Final = 60.0
"""Seconds to create, boot, hear and remove a guest on each node."""
_REPORT: Final = "/tmp/pveha-frames"
_ROUNDS: Final = re.compile(r"rounds (\d+)\n")
_HEARD: Final = re.compile(r"^heard (\S+) (\S+) (\d+)$", re.MULTILINE)
_ANSWERED: Final = re.compile(r"^answered (\S+) (\S+)$", re.MULTILINE)


@dataclass(frozen=True)
class NetworkTrial(PlannedTrial):
    name = "network"
    title = "Every bridge and VLAN of production carries frames between the nodes at its full MTU."
    consent = NETWORK_TRIALS
    rank = 1
    guards_moves = True

    announced: Sequence[GuestNetwork]
    remains: Sequence[Trial] = ()
    public: Sequence[str] = ()
    """The bridges among them on which a node has a public IPv4 address, as a rented server does."""

    @classmethod
    def plan(cls, survey: TrialSurvey) -> Self | None:
        networks = networks_of(survey)
        shared = _shared(networks)
        remains = tuple(untried(survey, networks))
        bridges = sorted({network.link.bridge for network in shared})
        public = [bridge for bridge in bridges if _is_public(survey, bridge)]
        return cls(shared, remains, public) if shared or remains else None

    @property
    def risks(self) -> list[str]:
        """Warnings for the plan: new MAC addresses on the switches or at a provider, and networks without a trial."""
        risks = []
        if joined := [str(network.link) for network in self.announced]:
            risks.append(f"Port security must allow the test guests' new MAC addresses in {some(joined)}.")
        if self.public:
            risks.append(
                f"The nodes have public addresses on {', '.join(self.public)}. If your provider forbids new MAC "
                "addresses there, set test_guests.avoid_bridges."
            )
        if self.remains:
            risks.append(f"No trial covers {some(list(dict.fromkeys(gap.subject for gap in self.remains)), 6)}.")
        return risks

    @property
    def announcement(self) -> list[str]:
        """The plan's lines: which MAC addresses will send in which network, and which networks no trial covers."""
        intro = "a test guest on each node sends raw frames from new MAC addresses, which port security must allow"
        lines = [intro] if self.announced else []
        for network in self.announced:
            macs = ", ".join(f"{port.mac} on {node}" for node, port in network.ports.items())
            lines.append(f"{network.link}, MTU {network.mtu}: {macs}")
        # a VLAN whose guests all run on one node, though HA may part them
        if any(network.meant_to_span for network in self.announced):
            lines.append("in a VLAN that stays silent, it asks for the guests' gateway by ARP")
        return [*lines, *(f"no trial covers {gap.subject}: {gap.detail}" for gap in self.remains)]

    @property
    def vmids(self) -> int:
        turns = in_turns(self.announced)
        return max((len({node for network in turn for node in network.ports}) for turn in turns), default=0)

    def seconds(self, node: str | None = None) -> float:
        return USUAL * len(in_turns(self.announced))

    def run(self, trial_run: TrialRun, node: str | None) -> Iterator[Trial]:
        """Exchange frames in each announced network, and yield the results. Only announced MAC addresses are used.

        The networks are read anew, because a reboot may have changed a node's bridges.
        """
        macs = {port.mac for network in self.announced for port in network.ports.values()}
        networks = [network.limited_to(macs) for network in networks_of(trial_run.survey, self.announced)]
        if node is None:
            yield from self.remains  # the networks that no trial covers
        known_gaps = {gap.subject for gap in self.remains}
        networks = [network for network in networks if str(network.link) not in known_gaps]
        received = ReceivedFrames()
        # a guest has only so many NICs, so further networks get new guests in a further turn
        for turn, turn_networks in enumerate(in_turns(_shared(networks))):
            if turn:
                trial_run.clear()
            Exchange(trial_run, turn_networks, received).run()
        yield from (result for result in judge(networks, received, trial_run.earlier) if node in (None, result.node))


def _shared(networks: Sequence[GuestNetwork]) -> list[GuestNetwork]:
    return [network for network in networks if network.is_shared]


def _is_public(survey: TrialSurvey, bridge: str) -> bool:
    return any(wiring.is_public(bridge) for wiring in survey.wiring.values())


def in_turns(networks: Sequence[GuestNetwork]) -> list[Sequence[GuestNetwork]]:
    return [networks[first : first + NICS] for first in range(0, len(networks), NICS)]


def _argument(network: GuestNetwork, node: str) -> str:
    """Return the node's NIC in that network as ``frames.pl`` takes it."""
    port = network.ports[node]
    return "/".join([port.mac, str(port.mtu), *network.gateways])


class Exchange:
    """One guest on each node with a NIC in each of these networks. What they report is added to ``received``."""

    verb: ClassVar[str] = "send"
    longest: ClassVar[int] = 900
    """Rounds after which a guest stops sending, whatever has become of the run."""

    def __init__(self, trial_run: TrialRun, networks: Sequence[GuestNetwork], received: ReceivedFrames) -> None:
        self._trial_run = trial_run
        self._networks = networks
        self._received = received
        self._guests: list[OwnGuest] = []
        self._first_round: dict[str, int] = {}
        """Node → its guest's count of rounds when all were sending."""
        self._reports: dict[str, str] = {}
        """Node → its guest's latest report."""

    def run(self) -> None:
        """Start the guests, let each send frames, and wait until all hear each other or have been silent for long."""
        self._launch()
        for guest in self._present():
            nics = [_argument(network, guest.node) for network in self._networks_on(guest.node)]
            try:
                self._program(guest, self.verb, _REPORT, str(self.longest), *nics)
            except Unreachable:  # that says nothing about the guest, so the trial breaks off and is repeated
                raise
            except SiteError as error:
                self._received.absent[guest.node] = str(error)
        heard = Condition("the test guests have listened to each other", self._listen)
        wait_until(heard, 3 * SILENCE, self._trial_run.observer, every=3.0)

    def _launch(self) -> None:
        """Create and start a guest on each node of these networks. Record in ``received`` where that fails."""
        survey = self._trial_run.survey
        absent = self._received.absent
        nodes = [node for node in survey.nodes if self._networks_on(node)]
        absent |= {node: f"no storage for new disks is active on {node}" for node in nodes if not survey.storages(node)}
        plain = survey.plain_guests([node for node in nodes if node not in absent])
        self._guests = [replace(guest, extra=self._nics(guest.node)) for guest in plain]
        failures = self._trial_run.launch(self._guests)
        absent |= {guest.node: failures[guest.sid] for guest in self._guests if guest.sid in failures}

    def _nics(self, node: str) -> dict[str, str]:
        nics = {}
        for index, network in enumerate(self._networks_on(node)):
            (bridge, vlan), port = network.link, network.ports[node]
            tag = f",tag={vlan}" if vlan else ""
            nics[f"net{index}"] = f"virtio={port.mac},bridge={bridge},mtu={port.mtu}{tag}"
        return nics

    def _listen(self, _: Observer) -> Answer:
        """Read the reports, and say yes once all guests hear each other, or each has sent ``SILENCE`` rounds."""
        self._trial_run.may_go()
        rounds = {guest.sid: self._read_report(guest) for guest in self._present()}
        if all(map(self._received.is_complete, self._networks)):
            return yes("they hear each other")
        # we count each guest's own rounds, so that a hung guest doesn't look like a broken network
        if waiting := [sid for sid, count in rounds.items() if count < SILENCE]:
            return no(f"{', '.join(waiting)} sent fewer than {SILENCE} rounds of frames")
        return yes("some don't hear each other")

    def _read_report(self, guest: OwnGuest) -> int:
        """Add what the guest has heard to ``received``, and return how many rounds it has sent since all began."""
        report = self._program(guest, "report", _REPORT)
        if (counted := _ROUNDS.match(report)) is None:
            raise ProtocolError(f"{guest.sid} reported {report[:80]!r}")
        self._reports[guest.node] = report
        self._received.sizes |= {(own, other): int(size) for own, other, size in _HEARD.findall(report)}
        self._received.answers.update(_ANSWERED.findall(report))
        rounds = int(counted[1])
        return rounds - self._first_round.setdefault(guest.node, rounds)

    def _program(self, guest: OwnGuest, verb: str, *words: str) -> str:
        site = self._trial_run.site
        text = programs.text("frames.pl")
        inside = site.inside(guest.sid, guest.node)
        deadline = site.clock.deadline(ASKING)
        ran = inside.run(deadline, "perl", "-", verb, *words, input=text, reads=verb == "report")
        if ran.status:
            raise ProtocolError(f"{guest.sid} can't exchange frames: {ran.err.strip()[:200]}")
        return ran.out

    def _networks_on(self, node: str) -> list[GuestNetwork]:
        return [network for network in self._networks if node in network.ports]

    def _present(self) -> list[OwnGuest]:
        return [guest for guest in self._guests if guest.node not in self._received.absent]
