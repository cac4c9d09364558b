"""What is proven about a site. ``requirements.evaluate`` returns these values, and everything else only reads them."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date
from typing import Final, Generic, TypeVar

from pytest_pveha.acceptance.proving.gaps import FORESEEN, GapCode, ProofGap
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.stored_record import AcceptedFigures, AcceptedGap, EarlierRecord
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind, State
from pytest_pveha.terms.finding import Finding

READY: Final = "ready"
"""The id of the requirement that no readiness check and no refusal speaks against the site."""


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


def worst_first(site: Evidence, results: Sequence[Result], measures: Sequence[str]) -> tuple[Proof, ...]:
    """Return the results as proofs: in the order of the measures, the greatest figure first, the unmeasured last."""
    proofs = [Proof.of(site, result, result.longest(measures)) for result in results]

    def rank(proof: Proof) -> tuple[int, float]:
        if proof.figure is None:
            return len(measures), 0
        return measures.index(proof.figure.measure), -proof.figure.at_worst

    return tuple(sorted(proofs, key=rank))


def oldest(runs: Collection[SourceRun]) -> SourceRun:
    return min(runs, key=lambda run: run.folder)


@dataclass(frozen=True, slots=True)
class Requirement(AcceptanceCriterion):
    """One thing that a complete acceptance needs, with its proofs or its gap."""

    state: State = State.MISSING
    remedy: str = ""
    """What a person must change, in whole sentences with the command or the inventory's line."""
    gap: ProofGap | None = None
    """Why it isn't proven. It keeps that when the signer accepts it."""
    proofs: tuple[Proof, ...] = ()
    """The worst figure first."""
    since: SourceRun | None = None
    """The oldest run that it can't do without. It expires with that run."""
    exception: AcceptedGap | None = None
    """The signer's decision by which it is accepted without proof."""
    software_by: tuple[str, ...] = ()
    """The nodes that were tested in place of this one since its last update."""

    def proven(self, *runs: SourceRun, limits: str = "") -> Requirement:
        """Return it as proven by these runs together. It expires with the oldest."""
        return replace(self, state=State.PROVEN, why=limits, remedy="", gap=None, since=oldest(runs))

    def lacking(self, gap: ProofGap) -> Requirement:
        """Return it in the state that this gap gives it."""
        return replace(self, state=gap.code.state, why=gap.why, remedy=gap.remedy, gap=gap, since=None)

    def as_foreseen(self, foreseen: Mapping[str, Finding]) -> Requirement:
        """Return it as unprovable if it is missing, and a plan has found that its tests can't prove it."""
        if self.state is State.MISSING and self.id in foreseen:
            return self.lacking(FORESEEN.because_of(foreseen[self.id]))
        return self

    def is_proven_by(self, runs: Collection[SourceRun]) -> bool:
        """Return whether it is proven, and one of these runs has a part in that."""
        sources = [self.since, *(proof.run for proof in self.proofs)]
        return self.state is State.PROVEN and any(run in runs for run in sources)

    def has_gap(self, *codes: GapCode) -> bool:
        return self.gap is not None and self.gap.code in codes

    @property
    def explanation(self) -> str:
        return words.joined(self.why, self.remedy)

    @property
    def is_due(self) -> bool:
        return self.state in (State.MISSING, State.FAILED)


R_co = TypeVar("R_co", bound=Requirement, covariant=True)


@dataclass(frozen=True, slots=True)
class StatusOf(Generic[R_co]):  # noqa: UP046 (mypy wouldn't infer the covariance)
    """The state of a site's acceptance at one moment."""

    evidence: Evidence
    requirements: tuple[R_co, ...]
    verdict: str
    """As acceptance.json stores it, such as ``accepted (partial)``."""
    until: date | None
    """The last whole day before a proof, a waiver or an exception expires; None if there is none."""
    testable_nodes: frozenset[str]
    """The nodes that a run can take down, whether they are proven or not."""
    exceptions: tuple[AcceptedGap, ...] = ()
    """All that haven't ended, also those whose requirement has another gap now."""
    accepted_figures: tuple[AcceptedFigures, ...] = ()
    earlier: EarlierRecord | None = None
    """The newest record."""

    def of(self, kind: Kind) -> list[R_co]:
        return [requirement for requirement in self.requirements if requirement.kind is kind]

    def having(self, state: State) -> list[R_co]:
        return [requirement for requirement in self.requirements if requirement.state is state]

    @property
    def is_complete(self) -> bool:
        return all(requirement.is_settled for requirement in self.requirements)

    @property
    def due(self) -> list[R_co]:
        """The requirements that have failed or aren't proven yet."""
        return [requirement for requirement in self.requirements if requirement.is_due]

    @property
    def expiring(self) -> list[R_co]:
        """The proven requirements that a job should renew now."""
        proven = self.having(State.PROVEN)
        return [proof for proof in proven if proof.since and self.evidence.expires_soon(proof.since)]

    @property
    def unprovable(self) -> list[R_co]:
        """The requirements that no run can prove, each with a remedy. Most are known before the first run."""
        return self.having(State.UNPROVABLE)

    @property
    def master_loss(self) -> Proof | None:
        """A proof in which a node with today's software was lost while it was the CRM master."""
        for node in self.of(Kind.NODE):
            for proof in node.proofs:
                if proof.result and proof.result.hit_master and not self.evidence.why_stale(proof.result):
                    return proof
        return None


Status = StatusOf[Requirement]
