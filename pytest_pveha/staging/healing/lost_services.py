"""A service that our restart has lost keeps the cluster dirty, until it runs again or a person accepts its loss."""

from typing import Final

from pytest_pveha.base.errors import HealFailed, SiteError
from pytest_pveha.logbook.kinds import Note, OfferLine, Services
from pytest_pveha.observe.boot_watch import BootWatch
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offer_comparison import STEADY_AFTER_RESTART
from pytest_pveha.observe.offers import Offer
from pytest_pveha.observe.state.addresses import as_cards
from pytest_pveha.terms.lists import listed

_PATIENCE: Final = STEADY_AFTER_RESTART + 30.0
"""Seconds in which a service that somebody has started must have proven steady."""


def require_services_back(observer: Observer, *, accept: bool = False) -> None:
    """Look at each guest that has lost a service, and end the losses that are over.

    Raises:
        HealFailed: a service is still missing, or its guest can't tell us. Never with ``accept``.
    """
    troubles = []
    for sid in sorted({loss.guest for loss in observer.lost_offers}):
        losses = [loss for loss in observer.lost_offers if loss.guest == sid]
        trouble = next(filter(None, (_why_not_back(observer, loss) for loss in losses)), "")
        if trouble and not accept:
            troubles.append(trouble)
            continue
        if trouble:
            observer.tell("", f"accepted: {trouble}")
            Note(f"accepted by `pveha heal --accept`: {trouble}").write_to(observer.write)
        OfferLine(sid, settled=True, loss_is_over=True).write_to(observer.write)
        observer.lost_offers = [loss for loss in observer.lost_offers if loss.guest != sid]
    if troubles:
        raise HealFailed(
            f"the cluster is DIRTY: {'; '.join(troubles)}. Start what is missing, and make it start at boot. "
            "Then type `pveha heal`. If you don't need it, type `pveha heal --accept`."
        )


def _why_not_back(observer: Observer, loss: OfferLine) -> str:
    """Return what the guest still lacks; empty if it was seen to offer that again, or has been deleted."""
    sid = loss.guest
    lost = loss.lost or Services()
    missing = listed(lost.missing)
    unseen = f"{sid} still lacks {missing} since our restart, as far as we know"
    try:
        row = observer.site.cluster.guests().get(sid)
    except SiteError as error:
        return f"{unseen} ({error})"
    if row is None:
        return ""
    watch = BootWatch(observer, sid, row.node, Offer.from_json(loss.offered or {}), cards=as_cards(loss.addresses))
    watch.wait(sid, _PATIENCE)
    now = watch.services
    if now is None or not now.compared or not watch.has_ended:
        return f"{unseen} ({watch.answer.saw})"
    return f"{sid} still lacks {missing} since our restart" if _absent(now) & _absent(lost) else ""


def _absent(services: Services) -> set[int | str]:
    """Return the missing ports and units. A unit may have failed at first, and be merely stopped later."""
    return {*services.closed, *services.failed_units, *services.stopped}
