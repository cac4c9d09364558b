"""Planted defects of the monitoring; a site needs `alerts: {}` and `objectives.alert_within` for them."""

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site

_TESTS = "tests/simulated/suites/test_alerts.py"
_LINK = "CorosyncLinkDown"


@defect(
    "no rule of the monitoring looks at corosync's links",
    "Proxmox VE sends no notification for a lost link, and the cluster works on without it",
    caught_by=_TESTS,
    verdict="rejected",
    finds="no-alert",
)
def no_alert_for_links(site: Site) -> None:
    site.replace("alert_conditions", lambda found: [one for one in found if one[0] != _LINK])


@defect(
    "every alert comes 40 s after its failure",
    "somebody made the rules slower, because they woke people for nothing",
    caught_by=_TESTS,
    verdict="rejected",
    finds="alert-late",
)
def alerts_come_late(site: Site) -> None:
    site.replace("alert_delay", lambda seconds, rule: 40.0)


@defect(
    "the alert about corosync's links is always open, so a lost link changes nothing",
    "the rule expects a third link that the cluster never had, and everybody has learned to ignore it",
    caught_by=_TESTS,
    verdict="rejected",
    finds="no-alert",
)
def link_alert_always_open(site: Site) -> None:
    site.replace("alert_conditions", lambda found: [*found, *((_LINK, node.name) for node in site.nodes)])
    site.replace("alert_delay", lambda seconds, rule: 0.0 if rule == _LINK else seconds)


@defect(
    "the alert about a lost node names the next node, and no other rule looks at nodes",
    "the nodes' labels were copied in the wrong order",
    caught_by=_TESTS,
    verdict="rejected",
    finds="no-alert",
)
def alert_names_wrong_node(site: Site) -> None:
    def shifted(found: list[tuple[str, str]]) -> list[tuple[str, str]]:
        return [(rule, site.after_node(site.world.nodes[name]).name) for rule, name in found if rule == "NodeDown"]

    site.replace("alert_conditions", shifted)


@defect(
    "Alertmanager responds to every request with an error",
    "it has ended, and the proxy before it runs on",
    caught_by=_TESTS,
    verdict="inconclusive",
    finds="alerts-unread",
)
def alertmanager_down(site: Site) -> None:
    site.replace("alertmanager_answers", lambda answers: False)


@defect(
    "all alerts are silenced",
    "nobody wants to be paged for a test; the alerts still count",
    caught_by=_TESTS,
    verdict="accepted",
)
def pager_silenced(site: Site) -> None:
    site.replace("alert_silenced", lambda silenced, rule: True)
