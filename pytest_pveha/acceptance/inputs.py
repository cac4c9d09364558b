"""inputs.json: all that a record depends on, except the sealed folders which it names.

``pveha acceptance`` computes the record from this file's content, and so does ``pveha verify``.
"""

import json
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from pytest_pveha import __version__
from pytest_pveha.acceptance.comparison import comparison
from pytest_pveha.acceptance.continuation import continuation
from pytest_pveha.acceptance.earlier_records import RECORD_NAME
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.record import combine
from pytest_pveha.acceptance.regressions import REGRESSION, with_decision
from pytest_pveha.acceptance.requirements import evaluate
from pytest_pveha.acceptance.sealed_runs import MissingRun
from pytest_pveha.acceptance.status import Archive, evidence_of
from pytest_pveha.acceptance.stored_record import EarlierRecord, Record
from pytest_pveha.base import extensions
from pytest_pveha.base.build import build
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.objectives import drills
from pytest_pveha.inventory.sealed_facts import facts_of, from_facts
from pytest_pveha.logbook.evidence.manifest import INCIDENTS
from pytest_pveha.logbook.rules_version import RULES
from pytest_pveha.results.history.present_site import PresentSite
from pytest_pveha.terms.completeness import NextStep

INPUTS: Final = "inputs.json"
FIRST_RULES: Final = 11
"""The first version of the rules whose records have that file."""

_FOLDER: Final = re.compile(rf"({INCIDENTS}/)?[^./\0\n][^/\0\n]*")


@dataclass(frozen=True, slots=True)
class Writer:
    """Who has written a record, and with what."""

    key: str | None
    """The fingerprint of the key that signs it."""
    signer: str | None
    renderer: str
    """The libraries and the font that decide the PDF's bytes."""
    pveha: str
    build: str
    extensions: Sequence[str]

    @classmethod
    def here(cls, key: str | None, signer: str | None, renderer: str) -> Writer:
        return cls(key, signer, renderer, __version__, build(), sorted(set(extensions.usable().values())))


@dataclass(frozen=True, slots=True)
class ReadRun:
    """A sealed run, with the two things about it that may change after the record."""

    folder: str
    signed: bool
    healed: bool


@dataclass(frozen=True)
class RecordInputs:
    """The content of inputs.json."""

    at: datetime
    """With the offset of the writer's time zone, in which days end."""
    accepted: Sequence[str]
    withdrawn: Sequence[str]
    earlier: EarlierRecord | None
    """The record that this one continues."""
    inventory: InventoryFile
    present: PresentSite
    runs: Sequence[ReadRun]
    gaps: Sequence[MissingRun]
    killed: Sequence[str]
    """The gaps whose journals were read."""
    incidents: Sequence[str]
    unusable_incidents: Sequence[MissingRun]
    writer: Writer
    advice: tuple[NextStep, ...] = ()
    """The record's next steps. They decide nothing, and depend on the writer's paths and test files."""

    @classmethod
    def of(
        cls,
        inventory: InventoryFile,
        archive: Archive,
        present: PresentSite,
        now: datetime,
        writer: Writer,
        *,
        accepted: Collection[str],
        withdrawn: Collection[str],
        earlier: EarlierRecord | None,
    ) -> RecordInputs:
        """Return the inputs as a reader of their file gets them, so that a record can't depend on anything else."""
        whole = cls(
            at=now.astimezone(),
            accepted=list(accepted),
            withdrawn=list(withdrawn),
            earlier=earlier,
            inventory=inventory,
            present=present,
            runs=[ReadRun(run.folder, run.key is not None, run.is_healed) for run in archive.runs],
            gaps=archive.gaps,
            killed=[gap.name for gap in archive.gaps if gap.killed],
            incidents=sorted({outage.folder for outage in archive.incidents}),
            unusable_incidents=archive.unusable_incidents,
            writer=writer,
        )
        return cls.from_json(json.loads(whole.dump()), inventory.path)

    def dump(self) -> bytes:
        inventory = self.inventory
        content = {
            "rules": RULES,
            "at": self.at.isoformat(),
            "accepted": self.accepted,
            "withdrawn": self.withdrawn,
            "earlier_record": asdict(self.earlier) if self.earlier else None,
            "writer": asdict(self.writer),
            "inventory": {"sha256": inventory.sha256, "facts": facts_of(inventory), "drills": drills(inventory)},
            "look": self.present.to_json() | {"unchecked": self.present.unchecked},
            "runs": [asdict(run) for run in self.runs],
            "missing_runs": [_gap_to_json(gap) for gap in self.gaps],
            "killed_runs": self.killed,
            "incidents": self.incidents,
            "unusable_incidents": [_gap_to_json(gap) for gap in self.unusable_incidents],
            "advice": [asdict(step) for step in self.advice],
        }
        return (json.dumps(content, indent=1) + "\n").encode()

    @classmethod
    def from_json(cls, data: Mapping[str, Any], inventory_path: Path) -> RecordInputs:
        """Return what ``dump`` wrote. Raises ValueError, LookupError, TypeError or AttributeError for anything else."""
        inventory = data["inventory"]
        look = data["look"]
        inputs = cls(
            at=datetime.fromisoformat(data["at"]),
            accepted=data["accepted"],
            withdrawn=data["withdrawn"],
            earlier=EarlierRecord.from_json(data["earlier_record"]) if data["earlier_record"] else None,
            inventory=from_facts(inventory["facts"], inventory_path, inventory["sha256"], inventory["drills"]),
            present=replace(PresentSite.from_json(look), after=look["after"], unchecked=look["unchecked"]),
            runs=[ReadRun(**row) for row in data["runs"]],
            gaps=[MissingRun(**row) for row in data["missing_runs"]],
            killed=data["killed_runs"],
            incidents=data["incidents"],
            unusable_incidents=[MissingRun(**row) for row in data["unusable_incidents"]],
            writer=Writer(**data["writer"]),
            advice=tuple(NextStep(row["text"], tuple(row["commands"])) for row in data["advice"]),
        )
        for name in inputs.folders:
            if not _FOLDER.fullmatch(name):
                raise ValueError(f"{name!r} is no folder of the cluster")
        if inputs.earlier and not RECORD_NAME.fullmatch(inputs.earlier.folder):
            raise ValueError(f"{inputs.earlier.folder!r} is no record of the cluster")
        return inputs

    @property
    def folders(self) -> list[str]:
        """The folders that the record was computed from, relative to the site's."""
        return [*(run.folder for run in self.runs), *self.killed, *self.incidents]

    def status(self, archive: Archive) -> Status:
        """Return what the rules make of these inputs and their folders. UsageError for an unknown accepted name."""
        evidence = evidence_of(self.inventory, archive, self.present, self.at.astimezone(UTC))
        evidence = replace(evidence, zone=self.at.tzinfo)
        accepted = [name for name in self.accepted if name != REGRESSION]
        withdrawn = [name for name in self.withdrawn if name != REGRESSION]
        status = evaluate(evidence, accepted, earlier=self.earlier, withdrawn=withdrawn)
        return with_decision(status, self.accepted, self.withdrawn)

    def record(self, status: Status) -> Record:
        """Return the record of that status."""
        record = combine(status)
        writer = self.writer
        return replace(
            record,
            completeness=replace(record.completeness, steps=self.advice),
            pveha=writer.pveha,
            build=writer.build,
            key=writer.key,
            signer=writer.signer,
            continues=continuation(status, self.earlier) if self.earlier else None,
            comparison=comparison(status),
        )


def _gap_to_json(gap: MissingRun) -> dict[str, str]:
    return {"name": gap.name, "why": gap.why, "verdict": gap.verdict, "doubts": gap.doubts}
