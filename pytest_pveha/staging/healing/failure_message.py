"""The last message of a heal that failed: what went wrong, and which nodes and guests are down or away."""

from collections.abc import Mapping, Sequence

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.attribution import as_before_faults
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.terms.placement import Placement

_DIRTY = "the cluster is DIRTY: "


def failure_message(failures: Sequence[str], observer: Observer, found: Snapshot | None) -> str:
    """Return the failures as one message, and add the guests that aren't as they were ``found``."""
    message, *others = failures
    for failure in others:
        text = failure.removeprefix(_DIRTY) if _DIRTY in message else failure
        message = f"{message.removesuffix('.')}. Also, {text}"
    if found is not None and (guests := _about_guests(observer, found)):
        return f"{message.removesuffix('.')}. {guests}"
    return message


def _about_guests(observer: Observer, found: Snapshot) -> str:
    """Name every guest that is down or away, and every node that is offline; empty if the cluster shows none."""
    try:
        online_by_node = observer.site.cluster.membership().online
        present_guests = observer.site.cluster.guests()
    except SiteError as error:
        return f"We can't tell which guests are down or away: {error}."
    differences = []
    for sid, place in as_before_faults(observer, found).guests.items():
        if difference := _difference(sid, Placement.of(place), present_guests.get(sid), online_by_node):
            differences.append(difference)
    sentences = [f"These guests are not as they were found: {'; '.join(differences)}."] if differences else []
    if offline := sorted(node for node, online in online_by_node.items() if not online):
        sentences.append(f"These nodes are offline: {', '.join(offline)}.")
    return " ".join(sentences)


def _difference(sid: str, was: Placement, now: GuestRow | None, online: Mapping[str, bool]) -> str:
    """Say whether the guest is gone, down or on another node than it was; empty if it is none of these."""
    if now is None:
        return f"{sid} is no longer listed"
    where = now.node if now.node == was.node else f"{now.node} instead of {was.node}"
    if was.state == "running" and not online.get(now.node):  # the cluster keeps a lost node's last status
        return f"{sid} may be down on {where}, because {now.node} is offline"
    if was.state == "running" and now.status != "running":
        return f"{sid} has the status {now.status} on {where}"
    return "" if now.node == was.node else f"{sid} is on {where}"
