"""What is proven about a site. ``requirements.evaluate`` returns these values, and everything else only reads them."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import date
from typing import Final

from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.results.report import words
from pytest_pveha.results.report.values import Claim
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.finding import Finding

READY: Final = "ready"
"""The id of the requirement that no readiness check and no refusal speaks against the site."""


@dataclass(frozen=True, slots=True)
class ProvingRun:
    """The run that would prove a requirement. By default that is the quick preset, on the node whose turn it is."""

    node: str = ""
    restore: str = ""
    """A guest: the run only restores it."""
    test: str = ""
    """A test's name with its target: the run has only that test."""
    scope: str = ""
    production: str = ""
    only_reads: bool = False
    """The run has the readiness checks, and needs no consent."""
    shutdowns: bool = False
    """The run needs a consent that lets it shut guests down."""
    awaits_evacuation: bool = False
    """All that it lacks is that a node can be emptied. The preset ``acceptance`` sees for itself when one can."""


QUICK: Final = ProvingRun()
READINESS: Final = ProvingRun(only_reads=True)


@dataclass(frozen=True, slots=True)
class Proof:
    """What a run has shown for a requirement."""

    run: SourceRun
    faults: tuple[str, ...] = ()
    """The kinds of fault that took effect, such as ``power-cut``."""
    figure: Claim | None = None
    settings: tuple[str, ...] = ()
    """The names of the settings that it depends on."""
    result: Result | None = None
    """None for a forecast."""

    @classmethod
    def of(cls, site: Evidence, result: Result, figure: Claim | None) -> Proof:
        return cls(result.run, tuple(sorted(result.faults)), figure, tuple(map(str, site.depends_on(result))), result)


def as_sentence(clause: str) -> str:
    return words.sentence(words.capital(clause)) if clause else ""


@dataclass(frozen=True, slots=True)
class Requirement:
    """One thing that a complete acceptance needs, with its state and the step that would change that."""

    kind: Kind
    id: str
    """Such as ``power-cut``, ``pve2`` or ``vm:100``."""
    name: str
    state: State = State.MISSING
    why: str = ""
    """Whole sentences. If it is proven, they name the limits of that proof."""
    remedy: str = ""
    """What a person must change, in whole sentences with the command or the inventory's line."""
    way: ProvingRun | None = None
    """The run that would prove it now; None if it is settled, or if the remedy must come first."""
    retry: ProvingRun | None = None
    """The run that follows the remedy, if only a run can see that the cause is gone; or that renews a guest."""
    proofs: tuple[Proof, ...] = ()
    """The worst figure first."""
    since: SourceRun | None = None
    """The oldest run that it can't do without. It expires with that run."""

    def proven(self, since: SourceRun, limits: str = "") -> Requirement:
        return replace(self._with_state(State.PROVEN, limits), since=since)

    def missing(self, why: str, way: ProvingRun | None = None, remedy: str = "") -> Requirement:
        return self._with_state(State.MISSING, why, remedy, way)

    def failed(self, why: str, way: ProvingRun | None = None, remedy: str = "") -> Requirement:
        return self._with_state(State.FAILED, why, remedy, way)

    def unprovable(self, why: str, remedy: str, retry: ProvingRun | None = None) -> Requirement:
        return replace(self._with_state(State.UNPROVABLE, why, remedy), retry=retry)

    def ruled_out(self, obstacle: Finding, retry: ProvingRun | None = None) -> Requirement:
        """Return it as unprovable, with the obstacle's text and remedy."""
        return self.unprovable(as_sentence(obstacle.text), as_sentence(obstacle.remedy or "Remove that cause"), retry)

    def excepted(self, why: str) -> Requirement:
        return self._with_state(State.EXCEPTED, why)

    def _with_state(self, state: State, why: str, remedy: str = "", way: ProvingRun | None = None) -> Requirement:
        return Requirement(self.kind, self.id, self.name, state, why, remedy, way, proofs=self.proofs)

    @property
    def label(self) -> str:
        """Its name as part of a sentence."""
        return self.name if self.kind in (Kind.NODE, Kind.GUEST) else f"“{self.name}”"

    @property
    def explanation(self) -> str:
        return words.joined(self.why, self.remedy)

    @property
    def is_settled(self) -> bool:
        return self.state in (State.PROVEN, State.EXCEPTED)

    @property
    def is_due(self) -> bool:
        return self.state in (State.MISSING, State.FAILED)


@dataclass(frozen=True, slots=True)
class Status:
    """The state of a site's acceptance at one moment."""

    evidence: Evidence
    requirements: tuple[Requirement, ...]
    verdict: str
    """As acceptance.json stores it, such as ``accepted (partial)``."""
    until: date | None
    """The last whole day before a proof or a waiver expires; None if there is neither."""

    def of(self, kind: Kind) -> list[Requirement]:
        return [requirement for requirement in self.requirements if requirement.kind is kind]

    def having(self, state: State) -> list[Requirement]:
        return [requirement for requirement in self.requirements if requirement.state is state]

    @property
    def is_complete(self) -> bool:
        return all(requirement.is_settled for requirement in self.requirements)

    @property
    def due(self) -> list[Requirement]:
        """The requirements that have failed or aren't proven yet. Those without a ``way`` wait for a person."""
        return [requirement for requirement in self.requirements if requirement.is_due]

    @property
    def expiring(self) -> list[Requirement]:
        """The proven requirements that a job should renew now."""
        proven = self.having(State.PROVEN)
        return [proof for proof in proven if proof.since and self.evidence.expires_soon(proof.since)]

    @property
    def unprovable(self) -> list[Requirement]:
        """The requirements that no run can prove, each with a remedy. Most are known before the first run."""
        return self.having(State.UNPROVABLE)

    @property
    def master_loss(self) -> Proof | None:
        """A proof in which a node was lost while it was the CRM master."""
        for node in self.of(Kind.NODE):
            for proof in node.proofs:
                if proof.result and proof.result.hit_master:
                    return proof
        return None
