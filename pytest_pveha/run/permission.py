"""What the present test may break: by its own marker, and by the consent of the site's owner."""

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import UnsafeTarget
from pytest_pveha.faults.fault import Fault, Reach
from pytest_pveha.inventory import InventoryFile, consent_refusal
from pytest_pveha.inventory.consent import price_refusal
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.run.stop_requests import WINDOW_END, time_for_tests
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.terms.finding import carried_by, carrying
from pytest_pveha.terms.refusals import TEST_INCOMPLETE, TOO_LATE, refusal
from pytest_pveha.terms.run_plan import Price

UNSAID = (
    "consent: the test does not say what it breaks, so nobody can have agreed to it; "
    "add breaks=(…) to its mark destructive (docs/reference/fixtures.md)"
)


def _wrong_mark(message: str) -> UnsafeTarget:
    """Return the refusal of a fault that the mark lacks. Its remedy is the test's, and not a new consent."""
    return carrying(UnsafeTarget(message), *carried_by(refusal(TEST_INCOMPLETE, message)))


class Permission:
    """Holds each test to its marker and to the inventory's consent. On a simulated site the marker may say nothing."""

    def __init__(self, inventory: InventoryFile, found: Snapshot) -> None:
        self._inventory = inventory
        self._cluster = found.cluster
        self._nodes = sorted(found.nodes)
        self._declared: Declared | None = Declared()
        self._too_costly: str | None = None

    def priced(self, price: Price) -> None:
        """Allow nothing if this price of the run is more than the consent allows."""
        self._too_costly = price_refusal(self._inventory, price)

    def declare(self, declared: Declared | None) -> None:
        """Hold the present test to this marker. None: it only looks."""
        self._declared = declared

    def refuse_test(self) -> None:
        """Return only if the present test says what it breaks, and the consent grants that.

        Raises:
            UnsafeTarget: it does not.
        """
        # without any family, ask once whether the consent allows faults at all
        families = self._declared.families if self._declared else ()
        for family in families or (None,):
            self._refuse(family, None)
        self._refuse_unsaid()

    @property
    def left(self) -> float | None:
        """The seconds until the run must stop for the consent's end; None on a simulated site, which needs none."""
        return time_for_tests(self._inventory)

    def refuse_late(self, takes: float) -> None:
        """Return only if a test that takes so many seconds, with its heal, ends before the run must stop.

        Raises:
            PreflightRefused: it would not.
        """
        left = self.left
        if left is not None and takes > left:
            raise refusal(
                TOO_LATE,
                f"the test takes about {takes / 60:.0f} min until all is healed, and the consent ends in "
                f"{(left + WINDOW_END) / 60:.0f} min, of which the last {WINDOW_END / 60:.0f} are kept for healing",
            )

    def allow(self, fault: Fault, target: str) -> None:
        """Return only if the present test says that it breaks this, and the consent grants it on that target.

        Raises:
            UnsafeTarget: it does not. Nothing was touched.
        """
        declared = self._declared
        if declared is None:
            raise _wrong_mark(
                f"the test only reads, so it may not inject a {fault.kind}; "
                f'give it the mark destructive(breaks="{fault.kind}"), and not the mark readiness'
            )
        self._refuse_unsaid()
        if declared.breaks and fault.kind not in (*declared.breaks, *declared.may):
            raise _wrong_mark(
                f"the test says that it breaks {', '.join(declared.breaks)}, and asks for a {fault.kind}, which nobody "
                "agreed to; add it to breaks=(…) in its mark destructive"
            )
        self._refuse(fault.family, target)
        consent = self._inventory.model.consent
        if consent is not None and (why := fault.beyond(consent)):
            raise UnsafeTarget(f"{self._inventory.path}: {why}")

    def allow_trial(self, fault: Fault, node: str) -> None:
        """Raise UnsafeTarget unless the consent now grants a trial's fault on the node. No test's marker names it."""
        self._refuse(fault.family, node)

    def allow_change(self, declared: Declared, family: str | None, target: str | None) -> None:
        """Return only if the consent grants a change that a test with this marker makes without a fault.

        Raises:
            UnsafeTarget: it does not.
        """
        self._refuse(family, target)
        # on a real site, the marker must name what the test breaks
        if not declared.breaks and not self._inventory.simulated:
            raise UnsafeTarget(f"{self._inventory.path}: {UNSAID}")

    def allow_reach(self, reach: Reach) -> None:
        """Return only if the fault can reset no other node than its victim, or the test or a simulated site allows it.

        Raises:
            PreflightRefused: it can, and the test does not say so.
        """
        if self._inventory.simulated or (self._declared is not None and self._declared.site_reset):
            return
        if reach.lasting_quorum_loss:
            raise refusal(
                TEST_INCOMPLETE,
                "this fault takes the quorum away, which can reset more than its victim, and the test does not say so; "
                "add site_reset=True to its mark destructive, and have consent.site_reset granted",
            )
        if reach.site_wide:
            raise refusal(
                TEST_INCOMPLETE,
                "this fault takes more than one node away, or could, and the test does not say so; "
                "add site_reset=True to its mark destructive, and have consent.site_reset granted",
            )

    def _refuse(self, family: str | None, target: str | None) -> None:
        """Raise UnsafeTarget unless the consent now grants this family of faults on the target, and the run's price."""
        why = consent_refusal(
            self._inventory,
            now=LiveClock().utc(),
            cluster_name=self._cluster,
            node_names=self._nodes,
            fault=family,
            target=target,
            site_reset=self._declared is not None and self._declared.site_reset,
            combined=self._declared is not None and self._declared.combined,
        )
        if why := why or self._too_costly:
            raise UnsafeTarget(why)

    def _refuse_unsaid(self) -> None:
        if not (self._declared and self._declared.breaks) and not self._inventory.simulated:
            raise UnsafeTarget(f"{self._inventory.path}: {UNSAID}")
