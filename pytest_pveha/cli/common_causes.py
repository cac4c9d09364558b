"""The part of ``pveha check`` that reports a cause once, and marks the answers that only follow from it."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from pytest_pveha.base.errors import AuthRefused, SiteError, UnknownCertificate, Unreachable
from pytest_pveha.handles.bmc import PowerReading
from pytest_pveha.handles.cluster.cluster import Membership
from pytest_pveha.handles.wire.ssh import BANNED
from pytest_pveha.readiness.check import REGISTERED
from pytest_pveha.readiness.storage import OFFLINE, REACTIVATE
from pytest_pveha.run.planning.answer import PreflightAnswer
from pytest_pveha.run.planning.readiness import WHAT as INTERLOCK
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.refusals import NO_STORAGE


def nodes_down(
    logins: Mapping[str, str | SiteError], views: Sequence[Membership], powers: Mapping[str, PowerReading | SiteError]
) -> dict[str, PreflightAnswer]:
    """Return an answer for each node that is silent, and that has left the cluster or is switched off."""
    down = {}
    for name, login in logins.items():
        memberships = [view.online[name] for view in views if name in view.online]
        if not isinstance(login, Unreachable) or any(memberships):
            continue
        reading = powers.get(name)
        if isinstance(reading, PowerReading) and not reading.on:
            saw = "it doesn't respond, and its BMC says that it is switched off. Switch it on"
        elif not memberships:
            continue
        elif isinstance(reading, PowerReading):
            saw = "it has power, but has left the cluster and doesn't respond. Look at its console and its network"
        else:
            saw = "it has left the cluster, and doesn't respond. Look at its power, its console and its network"
        down[name] = PreflightAnswer("no", f"{name} is down", f"{saw}, and don't reboot another node meanwhile")
    return down


def ssh_blocked(logins: Mapping[str, str | SiteError], views: Sequence[Membership]) -> PreflightAnswer | None:
    """Return a hint that a firewall or a ban may block us, if running members of the cluster don't respond to SSH.

    None if there are no such nodes, or if their errors have that hint (``BANNED``) already.
    """
    blocked = []
    for name, login in logins.items():
        is_member = any(view.online.get(name) for view in views)
        if is_member and isinstance(login, Unreachable) and BANNED not in str(login):
            blocked.append(name)
    if not blocked:
        return None
    advice = f"A firewall may block it, or {BANNED}"
    return PreflightAnswer("cant_tell", f"SSH doesn't respond on running nodes: {', '.join(blocked)}", advice)


def token_refusals(replies: Mapping[str, Membership | SiteError]) -> dict[str, AuthRefused]:
    """Return the endpoints that refuse our token or its rights; none if one of them accepts it."""
    if any(isinstance(reply, Membership) for reply in replies.values()):
        return {}
    refusals = {name: reply for name, reply in replies.items() if isinstance(reply, AuthRefused)}
    return {name: error for name, error in refusals.items() if not isinstance(error, UnknownCertificate)}


def cut_off(
    replies: Mapping[str, Membership | SiteError], logins: Mapping[str, str | SiteError], down: Collection[str]
) -> PreflightAnswer | None:
    """Return the answer that no node responds by API or SSH; None if one does, or all are known to be ``down``."""
    errors = [*logins.values(), *replies.values()]
    if logins.keys() <= set(down) or not all(isinstance(error, Unreachable) for error in errors):
        return None
    advice = "Check this machine's route, VPN and firewall to the nodes, and whether they have power"
    return PreflightAnswer("cant_tell", "No node responds, neither its API nor SSH", f"{errors[0]}. {advice}")


class Causes:
    """The errors that earlier answers have reported, the nodes that are down, and the storages that are offline."""

    def __init__(self, down: Collection[str], *, is_cut_off: bool = False) -> None:
        self._down = down
        self._is_cut_off = is_cut_off
        """The nodes that are known to be down, and whether no node responds to this machine."""
        self._without_storage: set[str] = set()
        """The guests whose storage is offline."""
        self._errors: dict[str, PreflightAnswer] = {}
        """The text of an error → the answer that reports it."""
        checks = [check for of_part in REGISTERED.values() for check in of_part.values()]
        self._of_every_node = {check.title for check in checks if check.needs_every_node}
        """The titles of the checks that a healthy site may fail while a node is down."""

    def way_in(self, node: str, answer: PreflightAnswer) -> PreflightAnswer:
        """Remember a failed connection to the node. Return the answer, with ``follows`` set if its cause is known."""
        if answer.verdict == "yes":
            return answer
        self._errors[answer.saw] = answer
        is_silent = self._is_cut_off and answer.verdict == "cant_tell"
        return replace(answer, follows=node in self._down or is_silent)

    def storages_offline(self, answers: Sequence[PreflightAnswer]) -> list[PreflightAnswer]:
        """Return one answer for each storage that these answers find offline, and remember its guests."""
        nodes_by_storage: dict[str, set[str]] = {}
        guests_by_storage: dict[str, list[str]] = {}
        for finding in (answer.finding for answer in answers if answer.finding is not None and not answer.warns):
            for storage, offline_on in finding.fields.get(OFFLINE, {}).items():
                nodes_by_storage.setdefault(storage, set()).update(offline_on)
                guests_by_storage.setdefault(storage, []).append(finding.subject)
                self._without_storage.add(finding.subject)
        return [
            PreflightAnswer(
                "no",
                f"Storage {storage} is offline on {', '.join(sorted(nodes_by_storage[storage]))}",
                f"HA couldn't start {counted(len(sids), 'guest')} there. {REACTIVATE}",
                only=tuple(sids),
            )
            for storage, sids in guests_by_storage.items()
        ]

    def folded(self, answer: PreflightAnswer) -> PreflightAnswer:
        """Return the answer, with ``follows`` set if a reported cause explains it. Known errors become references.

        The error of a new answer that can't tell is remembered as a cause for later ones.
        """
        if answer.verdict in ("yes", "not_there"):
            return answer
        if self._lacks_storage(answer):
            return replace(answer, follows=True)
        is_unanswered = answer.verdict == "cant_tell"
        for error, cause in self._errors.items():
            if error and error in answer.saw:
                reference = f"the same as for “{cause.what}”"
                if is_unanswered or (answer.finding is not None and answer.finding.details == error):
                    # a cause that only warns must not hide an answer that is more than a warning
                    return replace(answer, saw=reference, follows=answer.warns or not cause.warns)
                answer = replace(answer, saw=answer.saw.replace(error, reference))
        if is_unanswered and not answer.warns and answer.finding is not None:
            self._errors[answer.finding.details] = answer
        # a node that is down explains a lack of answers, the safety check's refusal, and checks that need all nodes
        is_consequence = is_unanswered or answer.what == INTERLOCK or answer.what in self._of_every_node
        return replace(answer, follows=bool(self._down) and is_consequence)

    def _lacks_storage(self, answer: PreflightAnswer) -> bool:
        """Return whether a storage that is offline explains the answer."""
        finding = answer.finding
        if finding is None or not self._without_storage:
            return False
        guest_is_silent = (
            answer.what == REGISTERED["site"]["answering"].title and finding.subject in self._without_storage
        )
        return guest_is_silent or OFFLINE in finding.fields or finding.code == NO_STORAGE.name
