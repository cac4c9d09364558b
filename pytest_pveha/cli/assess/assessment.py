"""Assess a cluster: its checks, its forecast and the next step, as one value."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from shlex import quote
from typing import Any, Literal

from pytest_pveha import __version__
from pytest_pveha.base.errors import SiteError
from pytest_pveha.cli.assess.assessed_site import bare_site, declared, self_described
from pytest_pveha.cli.assess.checking import Checked, Need, check_all
from pytest_pveha.cli.assess.outage import read_outage
from pytest_pveha.cli.assess.outage_text import Situation, situation
from pytest_pveha.cli.assess.stuck_guests import ways_out_of
from pytest_pveha.cli.assess.ways_in import WayIn
from pytest_pveha.cli.runbook.ways_out import ROOM_LOST, WayOut
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.rooms import stretched_rooms
from pytest_pveha.inventory.values import joined
from pytest_pveha.readiness.cluster import quorate
from pytest_pveha.results.history.history import history
from pytest_pveha.run.forecast.track_record import measured, track_record
from pytest_pveha.run.forecast.what_if import WhatIf, what_if
from pytest_pveha.run.found_guests import with_found_guests
from pytest_pveha.run.read_only import visited
from pytest_pveha.terms.finding import Finding

Tell = Callable[[str], None]
Access = Literal["root", "token", "inventory"]
Verdict = Literal["ok", "warning", "fail", "unknown"]

SINGLE_PARTS = (
    *("no-bond", "bond-of-one", "bond-switches", "corosync-one-nic", "corosync-one-switch"),
    *("storage-single-path", "storage-paths-apart"),
)


@dataclass(frozen=True, slots=True)
class SuggestedCommand:
    """A command, and what it does."""

    command: str
    does: str


@dataclass(frozen=True, slots=True)
class Assessment:
    """The result of ``pveha assess``."""

    cluster: str
    at: str
    """UTC, as RFC 3339."""
    simulated: bool
    access: Access
    checked: Checked
    forecast: WhatIf | None
    """None during an outage, or if it couldn't be made; then ``checked.untold`` says why."""
    commands: Mapping[Need, str]
    """The command that has each kind of access."""
    steps: tuple[SuggestedCommand, ...]
    track_record: str = ""
    """How often earlier forecasts held; empty without an inventory."""
    situation: Situation | None = None
    """The outage, if there is one. Checks and forecast would take its consequences for flaws, so they are left out."""
    ways_out: tuple[WayOut, ...] = ()

    def problems(self, level: str) -> list[list[Finding]]:
        """Return the findings of that level, worst first. Those with one code are one problem."""
        guests = self.forecast.topology.guests if self.forecast else ()
        names = {guest.sid: f"{guest.sid} ({guest.name})" for guest in guests if guest.name != guest.sid}
        by_code: dict[str, list[Finding]] = {}
        for finding in self.checked.findings:
            if finding.level == level:
                name = names.get(finding.subject, finding.subject)  # the forecast calls guests by their names
                named = replace(finding, headline=finding.headline.replace(finding.subject, name, 1))
                by_code.setdefault(finding.code, []).append(named)
        return list(by_code.values())

    @property
    def single_points(self) -> list[str]:
        """The failures that alone stop the cluster or a guest that HA should protect, and the single parts."""
        rows = self.forecast.rows if self.forecast else ()
        return [*(row.title for row in rows if row.single_point), *self.single_parts]

    @property
    def single_parts(self) -> list[str]:
        """The findings about a single NIC, switch or path. The forecast doesn't see these parts."""
        return [finding.headline for finding in self.checked.findings if finding.code in SINGLE_PARTS]

    @property
    def missed_objectives(self) -> list[str]:
        return self.forecast.missed_objectives if self.forecast else []

    @property
    def verdict(self) -> Verdict:
        """The overall result. A forecast can only warn, and a check that lacks its access changes nothing.

        It is unknown if no forecast could be made, or if a check that can fail the site got no answer. ``untold`` has
        all checks without an answer.
        """
        if self.problems("fail"):
            return "fail"
        if self.checked.may_hide_failure or self.forecast is None:
            return "unknown"
        doubts = self.checked.findings or self.checked.untold or self.single_points or self.missed_objectives
        return "warning" if doubts else "ok"

    def to_json(self) -> dict[str, Any]:
        checked = self.checked
        return {
            "format": 1,
            "pveha": __version__,
            "cluster": self.cluster,
            "at": self.at,
            "simulated": self.simulated,
            "access": self.access,
            "verdict": self.verdict,
            "situation": self.situation and asdict(self.situation),
            "ways_out": list(map(asdict, self.ways_out)),
            "findings": [finding.to_json() for finding in checked.findings],
            "passed": checked.passed,
            "not_checked": [
                {"needs": need, "command": self.commands[need], "checks": names}
                for need, names in checked.needs.items()
            ],
            "cant_tell": [{"why": why, "checks": names} for why, names in checked.untold.items()],
            "what_if": self.forecast and self.forecast.to_json(),
            "track_record": self.track_record,
            "next": [{"command": step.command, "does": step.does} for step in self.steps],
        }


def assess_cluster(way: WayIn, tell: Tell) -> Assessment:
    """Assess a cluster that has no inventory. ``tell`` gets a line about what is being read."""
    access: Access = "root" if way.has_shells else "token"
    return _unless_outage(bare_site(way), way.cluster, access, lambda: _of_cluster(way, access, tell))


def _of_cluster(way: WayIn, access: Access, tell: Tell) -> Assessment:
    """Run the checks and the forecast on a cluster without an inventory, and suggest the next commands."""
    tell(f"reading the guests and storages of {way.cluster}")
    with self_described(way) as subject:
        checked = check_all(subject, tell)
        forecast = _forecast(lambda: what_if(subject.site), checked, tell)
        first_node = subject.site.nodes.names[0]
        address, port = way.entrance or (subject.site.cluster.addresses().get(first_node, first_node), 8006)
    file = quote(f"{way.cluster}.yml")
    steps = (
        SuggestedCommand(
            " ".join([f"pveha init https://{joined(address, port)} --output {file}", *map(quote, way.ssh_options)]),
            "writes an inventory; run it on a machine outside of the cluster",
        ),
        *_testing(file),
    )
    # how to get the access that some checks lacked
    commands: dict[Need, str] = {"ssh": f"pveha assess root@{address}", "inventory": "pveha init"}
    return Assessment(way.cluster, _now(subject.site), way.clock.simulated, access, checked, forecast, commands, steps)


def assess_inventory(inventory: InventoryFile, reports: Path, tell: Tell) -> Assessment:
    """Assess the site of an inventory, with its objectives and with what its runs in ``reports`` have measured."""
    guests_error: SiteError | None = None
    try:
        inventory = with_found_guests(inventory)
    except SiteError as error:  # an outage is described without them
        guests_error = error

    def assess() -> Assessment:
        if guests_error is not None:
            raise guests_error
        return _of_inventory(inventory, site, reports, tell)

    with visited(inventory, probes=False) as site:
        result = _unless_outage(site, inventory.model.cluster.name, "inventory", assess)
    if result.situation is None:  # only an outage still needs the inventory's levels, rooms and runbook
        return result
    result.checked.findings = inventory.levels.of(result.checked.findings)
    missing = result.situation.nodes_that_are("down", "cut off", "out of reach")
    # if all nodes of one room are gone, the instructions for a lost room come first
    if any(missing.issuperset(nodes) for nodes in stretched_rooms(inventory).values()):
        result = replace(result, ways_out=(ROOM_LOST, *result.ways_out))
    if (team := inventory.model.organisation) is None:
        return result
    runbook = SuggestedCommand(
        f"less {quote(str(inventory.file(team.runbook)))}", f"shows your runbook; on call: {team.on_call}"
    )
    return replace(result, steps=(runbook, *result.steps))


def _unless_outage(site: Site, cluster: str, access: Access, assess: Callable[[], Assessment]) -> Assessment:
    """Return the result of ``assess``, or a description of the outage if the cluster has one.

    If the result is bad or unclear, look again, because an outage may have begun meanwhile.
    """
    if (outage := read_outage(site, cluster)) is None:
        result = assess()
        if result.verdict in ("ok", "warning") or (outage := read_outage(site, cluster)) is None:
            return _with_ways_out(site, result)
    described = situation(outage)
    asked_node = outage.view.local or site.nodes.names[0]
    # the outage is the only finding, under the code of the quorum check
    cause = replace(quorate.code("", " ".join(described.lines)), headline=described.headline)
    steps = (
        SuggestedCommand("ha-manager status", f"shows on {asked_node} what HA is doing")
        if described.quorate
        else SuggestedCommand("pvecm status", "shows on each node which votes it has"),
        SuggestedCommand("corosync-cfgtool -s", f"shows on {asked_node} which nodes each link reaches"),
        SuggestedCommand(f"pveha incident root@{quote(asked_node)}", "tells afterwards what happened"),
    )
    result = Assessment(
        cluster,
        _now(site),
        site.clock.simulated,
        access,
        Checked([cause]),
        forecast=None,
        commands={},
        steps=steps,
        situation=described,
    )
    if not described.quorate:  # HA's status is stale, and nothing can be changed
        return result
    ways = ways_out_of(
        outage.manager, outage.wanted, described.nodes_that_are("down"), described.nodes_that_are("cut off")
    )
    return replace(result, ways_out=tuple(ways))


def _with_ways_out(site: Site, result: Assessment) -> Assessment:
    """Return the result with the remedies for stuck HA guests, if the check of HA's services has a finding."""
    if any(finding.code == "services" for finding in result.checked.findings):
        with suppress(SiteError):  # the finding has a short remedy of its own
            return replace(result, ways_out=tuple(ways_out_of(site.cluster.manager(), site.cluster.wanted())))
    return result


def _of_inventory(inventory: InventoryFile, site: Site, reports: Path, tell: Tell) -> Assessment:
    """Run the checks and the forecast on an inventory's site, with the times that its earlier runs measured."""
    model = inventory.model
    past = history(
        reports,
        inventory.name,
        model.cluster.name,
        simulated=inventory.simulated,
        tell=lambda done, of: tell(f"reading earlier runs: {done} of {of}"),
    )
    rto = {guest.id: model.objectives.tier(guest.tier, "power_loss_of_one_node").rto for guest in model.ha_guests}
    tell(f"reading {model.cluster.name}")
    with declared(inventory, site, past.ended) as subject:
        checked = check_all(subject, tell)
        forecast = _forecast(lambda: what_if(subject.site, measured(past), rto), checked, tell)
        at = _now(site)
    path = inventory.path
    file = quote(str(path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path))
    commands: dict[Need, str] = {
        "bmc": f"pveha run {file} -m readiness",
        "inventory": f"pveha init URL --update --output {file}",
    }
    steps = _testing(file)
    record = track_record(past).sentence
    return Assessment(
        model.cluster.name, at, inventory.simulated, "inventory", checked, forecast, commands, steps, record
    )


def _forecast(make: Callable[[], WhatIf], checked: Checked, tell: Tell) -> WhatIf | None:
    """Return the result of ``make``. If the site can't be read, note that in ``checked.untold``, and return None."""
    tell("forecasting each failure")
    try:
        return make()
    except SiteError as error:
        checked.untold.setdefault(str(error), []).append("Forecast")
        return None


def _testing(file: str) -> tuple[SuggestedCommand, ...]:
    """Return the commands that plan and run a quick test with the inventory ``file``."""
    return (
        SuggestedCommand(
            f"pveha plan {file} --preset quick", "shows what a test would break, and the consent that it needs"
        ),
        SuggestedCommand(
            f"pveha run {file} --preset quick", "checks this forecast with real failures, in about 45 minutes"
        ),
    )


def _now(site: Site) -> str:
    return f"{site.clock.now().iso()[:19]}Z"
