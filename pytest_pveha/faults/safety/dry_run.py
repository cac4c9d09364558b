"""Ask the interlock beforehand about many faults, with one look at the site."""

from collections.abc import Mapping

from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.interlock import UNANSWERED, SiteSurvey, objections
from pytest_pveha.faults.safety.objections.survey import Terms
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.finding import Finding

NOTHING = Reach(frozenset(), costs_membership=False)
"""The reach of a fault that takes no node, guest or OSD away."""

SHARED = (
    "membership", "guests", "ha_rules", "free_memory", "votes", "totem", "qdevice_connected", "shared_config", "armed",
    "tasks", "clocks", "controller_guest", "storage_health", "_manager", "_answers", "_without", "cluster_state",
    "ceph_routes", "unasked_storages", "online", "locked", "unsettled", "moving", "running", "checked", "ssh_answered",
    "seen_from", "addresses", "counted", "configs", "shares",
)  # fmt: skip
"""The answers of a survey that are the same for every fault."""


class DryRun:
    """The interlock's objections to faults that aren't injected yet."""

    def __init__(self, observer: Observer, terms: Terms, free_memory: Mapping[str, int] | None = None) -> None:
        """``free_memory`` has the bytes that each node will have left for guests; by default those that it has now."""
        self._observer = observer
        self._terms = terms
        self._answers: dict[str, object] = {} if free_memory is None else {"free_memory": free_memory}
        self._found: dict[Reach, list[Finding]] = {}
        self._unanswered: Finding | None = None

    def objections(self, reach: Reach) -> list[Finding]:
        """Return what the interlock says of such a fault now. A site that didn't respond isn't asked again."""
        if reach not in self._found:
            self._found[reach] = [self._unanswered] if self._unanswered else self._ask(reach)
        return self._found[reach]

    def _ask(self, reach: Reach) -> list[Finding]:
        """Return the safety checks' objections to a fault with this reach, or a finding that the site didn't respond.

        A survey caches its answers as attributes. Those that are the same for every fault (``SHARED``) are copied from
        one survey to the next, so that the site is asked only once.
        """
        survey = SiteSurvey(self._observer, self._terms, reach)
        vars(survey).update(self._answers)
        try:
            return objections(survey, reach)
        except SiteError as error:
            self._unanswered = UNANSWERED("", str(error))
            return [self._unanswered]
        finally:
            self._answers = {name: answer for name, answer in vars(survey).items() if name in SHARED}
