"""A second person's signature under a plan: ``pveha approve`` makes it, and a run checks it before its first fault.

A signature has no date. An approval expires with its plan, which contains the checksum of the inventory and the
consent's window.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from pytest_pveha.base.errors import BadSignature, EvidenceError, PvehaError, UnsafeTarget, UsageError
from pytest_pveha.base.whole_files import read_whole
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.logbook.evidence.approved import NAMESPACE, PLAN, SUFFIX
from pytest_pveha.logbook.evidence.manifest import write_durably
from pytest_pveha.run.plan import digest, parse, period_of
from pytest_pveha.terms.run_plan import ConsentPeriod, PlanEntry, RunPlan

_AGAIN = "have the plan made and approved again"


@dataclass(frozen=True, slots=True)
class Approved:
    """A plan with a valid signature."""

    plan: bytes = field(repr=False)
    signature: str = field(repr=False)
    identity: str
    fingerprint: str

    def store(self, folder: Path) -> None:
        """Write the plan and its signature, as they were checked, into the run folder."""
        write_durably(folder / PLAN, self.plan.decode())
        write_durably(folder / f"{PLAN}{SUFFIX}", self.signature)

    def to_json(self) -> dict[str, str]:
        """Return the fields for the line that opens the run, and for its verdict."""
        return {"approved_by": self.identity, "key": self.fingerprint, "plan_digest": digest(self.plan)}


def approve(plan: Path, key: Path, identity: str) -> tuple[Path, str]:
    """Sign the plan; return the signature's path and the allowed_signers line that lets the key approve.

    The signature lies beside the plan.

    Raises:
        UsageError: the file isn't a plan.
        EvidenceError: the key can't sign.
    """
    raw = _read(plan, "the plan")
    parse(raw, str(plan))
    line = sshsig.allowed_signers(identity, key, namespace=NAMESPACE)
    signature = sshsig.sign(raw, key, namespace=NAMESPACE)
    sshsig.signers(raw, signature, line, namespace=NAMESPACE)
    target = plan.with_name(plan.name + SUFFIX)
    try:
        write_durably(target, signature)
    except OSError as error:
        raise UsageError(f"{target}: cannot be written ({error.strerror})") from error
    return target, line


def needed(inventory: InventoryFile) -> bool:
    """Return whether faults on this site need a second person's signature."""
    consent = inventory.model.consent
    return not inventory.simulated and consent is not None and consent.approval is not None


def approved(
    inventory: InventoryFile, tests: Sequence[PlanEntry], *, now: datetime, sealing_key: Callable[[], Path | None]
) -> Approved:
    """Return the approval that covers all destructive ones of these tests.

    Args:
        tests: the tests as a plan lists them.
        sealing_key: returns the path of the key that seals the evidence.

    Raises:
        UnsafeTarget: no valid approval covers them. The message says which part fails; nothing was touched.
    """
    consent = inventory.model.consent
    assert consent is not None
    assert consent.approval is not None
    where = f"{inventory.path}: consent.approval"
    try:
        signed = inventory.file(consent.approval.file)
        raw = _read(signed.with_name(signed.name.removesuffix(SUFFIX)), "the plan")
        signature = _read(signed, "the approval").decode("utf-8", errors="replace")
        allowed = sshsig.read_allowed(inventory.file(consent.approval.allowed_signers), "allowed_signers")
        approval = _signed(raw, signature, allowed, inventory, sealing_key)
        refused = next(_objections(parse(raw, "the approved plan"), inventory, tests, now), None)
    except (PvehaError, OSError) as error:
        raise UnsafeTarget(f"{where}: {error}") from None
    if refused is not None:
        raise UnsafeTarget(f"{where}: {refused}")
    return approval


def _signed(
    raw: bytes, signature: str, allowed: str, inventory: InventoryFile, sealing_key: Callable[[], Path | None]
) -> Approved:
    """Verify the signature. Raises BadSignature also if the approver's key or identity seals the evidence."""
    try:
        names = sshsig.signers(raw, signature, allowed, namespace=NAMESPACE)
    except BadSignature as error:
        raise BadSignature(f"the approval does not hold: {error}; have the plan approved (again)") from None
    parts = sshsig.parse(signature)
    identity = names[0]
    signer = inventory.model.evidence.signer
    try:
        key = sealing_key()
        is_same_key = key is not None and sshsig.public_key(key) == parts.key_blob
    except (PvehaError, OSError) as error:
        raise EvidenceError(f"can't tell whether the approver and the signer are different people: {error}") from None
    if is_same_key or (signer is not None and any(sshsig.matches(name, signer) for name in names)):
        raise BadSignature(
            f"approved by {identity} with {'the key' if is_same_key else 'the identity'} that also seals the evidence; "
            "a second person must approve, with a key of their own"
        )
    return Approved(raw, signature, identity, parts.fingerprint)


def _objections(plan: RunPlan, inventory: InventoryFile, tests: Sequence[PlanEntry], now: datetime) -> Iterator[str]:
    """Yield why the approved plan doesn't cover this cluster, window, inventory or these tests."""
    consent = inventory.model.consent
    assert consent is not None
    if plan.cluster != consent.cluster:
        yield f"the approved plan is for cluster {plan.cluster}, this inventory for {consent.cluster}; {_AGAIN}"
    window = period_of(consent)
    if plan.window != window or not consent.not_before <= now < consent.not_after:
        yield (
            f"the approved plan is for the window {_span(plan.window)}, the consent's is {_span(window)}, and "
            f"it is {now.isoformat(timespec='seconds')}; {_AGAIN}"
        )
    if plan.node_digest != consent.node_digest:
        yield f"the approved plan is for other nodes ({plan.node_digest}) than the consent; {_AGAIN}"
    yield from not_covered(plan, inventory.sha256, tests)


def not_covered(plan: RunPlan, inventory_sha256: str, tests: Sequence[PlanEntry]) -> Iterator[str]:
    """Yield why an approved plan doesn't cover a run of these tests with that inventory."""
    if plan.inventory_sha256 != inventory_sha256:
        yield (
            f"the inventory was changed since the plan was made: its checksum is {inventory_sha256}, "
            f"the approved plan's {plan.inventory_sha256}; {_AGAIN}"
        )
    # each entry of the plan approves one test, so a negative count is a test without approval
    approvals_left = Counter(_approved_fields(test) for test in plan.tests)
    approvals_left.subtract(_approved_fields(test) for test in tests if test.destructive)
    if excess := [test.id for test in tests if test.destructive and approvals_left[_approved_fields(test)] < 0]:
        yield (
            f"{', '.join(dict.fromkeys(excess))}: not in the approved plan, or it says now that it breaks something "
            f"else; leave out what was not approved, or {_AGAIN}"
        )


def _approved_fields(test: PlanEntry) -> Hashable:
    """Return the fields of a test that the approval binds. Its targets aren't among them: the run chooses those."""
    own_faults = frozenset((test.shell_faults or {}).items())
    harm = test.blast, test.breaks, test.families, test.site_reset, test.combined, test.emptied, test.in_a_row
    return test.id, test.role, test.expected_seconds, harm, own_faults


def _span(window: ConsentPeriod | None) -> str:
    return "of no consent" if window is None else f"{window.not_before} to {window.not_after}"


def _read(path: Path, what: str) -> bytes:
    try:
        return read_whole(path)
    except OSError as error:
        raise UsageError(
            f"{what}, {path}, cannot be read ({error.strerror}); "
            "a plan is made by pveha plan INVENTORY --json PLAN, and approved by pveha approve PLAN"
        ) from error
