"""Whether a run will be able to check the site's alerts."""

from collections.abc import Iterator

from pytest_pveha.faults.catalogue import FAULTS
from pytest_pveha.faults.shell_fault import TYPE_PREFIX
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.validation_errors import meant
from pytest_pveha.observe.answer import Answer, yes
from pytest_pveha.run.planning.answer import PreflightAnswer, answer_to
from pytest_pveha.terms.alerts import NameFinder
from pytest_pveha.terms.finding import some


def check_expected(inventory: InventoryFile) -> None:
    """Raise InventoryError if ``alerts.expect`` names a kind of fault that doesn't exist."""
    if not inventory.model.alerts:
        return
    kinds = sorted(fault.kind for fault in FAULTS.values())
    for kind in inventory.model.alerts.expect:
        if kind not in kinds and not kind.startswith(TYPE_PREFIX):  # only pytest loads a site's shell faults
            what = f"is no kind of fault;{meant(kind, kinds)} expected one of: {', '.join(kinds)}"
            raise inventory.refuse(("alerts", "expect", kind), what)


def ask_alerts(site: Site) -> Iterator[PreflightAnswer]:
    """Yield whether the alerts can be read, if the inventory says where. That blocks no test."""
    monitoring = site.monitoring
    if monitoring is None:
        return

    def read() -> Answer:
        alerts = monitoring.source.read()
        names = NameFinder(monitoring.names)
        ours = []
        for alert in alerts:
            if subjects := names.subjects_in(alert.text):
                ours.append(f"{alert.name} ({', '.join(subjects)})")
        about = f"; these name parts of this cluster, and won't count for a fault: {some(ours)}" if ours else ""
        noun = "alert" if len(alerts) == 1 else "alerts"
        return yes(f"{monitoring.source} lists {len(alerts)} open {noun}{about}")

    yield answer_to("Alerts can be read", read, blocks=False)
