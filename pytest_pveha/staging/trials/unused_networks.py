"""The networks that the trial tries although no guest may use them yet, as on a new cluster. Only reads."""

from collections.abc import Collection

from pytest_pveha.handles.guests.guest_devices import NicLink
from pytest_pveha.staging.trials.survey import TrialSurvey


def unused_networks(survey: TrialSurvey) -> dict[NicLink, bool]:
    """Return each such network, and whether it must connect all nodes that have it. Otherwise we only warn.

    These are the inventory's VLANs, and all bridges and VNets for as long as no guest is under HA.
    """
    block = survey.site.test_guests
    named = []
    for bridge, vlans in (block.try_vlans if block else {}).items():
        named += [NicLink(bridge, vlan) for vlan in vlans]
    configured = {} if _has_ha_guests(survey) else _configured(survey, {link.bridge for link in named})
    return configured | dict.fromkeys(named, True)


def _has_ha_guests(survey: TrialSurvey) -> bool:
    under_ha = set(survey.facts.state.ha.services)
    return not (under_ha.isdisjoint(survey.production) and under_ha.isdisjoint(survey.configured))


def _configured(survey: TrialSurvey, with_vlans: Collection[str]) -> dict[NicLink, bool]:
    """Return the nodes' bridges and VNets. One must work only on an empty cluster, and if guests will surely use it."""
    wirings = survey.wiring.values()
    bridges = set[str]().union(*(wiring.guest_bridges() for wiring in wirings))
    is_empty = not survey.production
    networks = {}
    for bridge in bridges:
        # it may be there only for corosync or Ceph, whose port we don't put at risk while a guest runs
        may_be_for_nodes = len(bridges) > 1 and any(wiring.addresses_on(bridge) for wiring in wirings)
        may_be_only_a_trunk = bridge in with_vlans or _carries_another(survey, bridge, bridges)
        if is_empty or not may_be_for_nodes:
            networks[NicLink(bridge)] = is_empty and not (may_be_for_nodes or may_be_only_a_trunk)
    return networks


def _carries_another(survey: TrialSurvey, bridge: str, others: Collection[str]) -> bool:
    return any(wiring.is_below(bridge, other) for wiring in survey.wiring.values() for other in others)
