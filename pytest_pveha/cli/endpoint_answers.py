"""The part of ``pveha check`` that connects: ask each endpoint once, read-only, then run the readiness checks."""

import os
from collections.abc import Callable, Collection, Generator, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import starmap

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import PreflightRefused, SiteError
from pytest_pveha.base.passes import Pass, one_pass
from pytest_pveha.cli.backup_server_answers import ask_backups
from pytest_pveha.cli.common_causes import Causes, cut_off, nodes_down, ssh_blocked, token_refusals
from pytest_pveha.cli.local_programs import ask_local_programs
from pytest_pveha.handles.bmc import Bmc, PowerReading
from pytest_pveha.handles.cluster.cluster import Membership
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.pdu import Pdu
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile, consent_refusal, grants
from pytest_pveha.logbook.lease import Lease
from pytest_pveha.logbook.open_runs import open_runs
from pytest_pveha.logbook.supervisor_log import waited_for
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.bmc_identity import BMC, own_bmc
from pytest_pveha.observe.site_facts.renewals import expiring
from pytest_pveha.readiness.checks import checks_about
from pytest_pveha.readiness.silent_nodes import each_node_asked
from pytest_pveha.run.found_guests import unmatched, with_found_guests
from pytest_pveha.run.planning.alerts import ask_alerts
from pytest_pveha.run.planning.answer import PreflightAnswer, answer_to
from pytest_pveha.run.planning.free_capacity import ask_copies, ask_evacuations
from pytest_pveha.run.planning.key_and_runbook import ask_papers
from pytest_pveha.run.planning.other_runs import ask_others
from pytest_pveha.run.planning.pins import laid_out
from pytest_pveha.run.planning.predictions import PREDICTIONS
from pytest_pveha.run.planning.prerequisites import TEST_GUESTS, ask_faults, ask_trials, not_laid_out
from pytest_pveha.run.planning.readiness import ask_losses
from pytest_pveha.run.planning.rights import ask_rights
from pytest_pveha.run.read_only import visited
from pytest_pveha.run.read_present_site import PresentSite, read_site
from pytest_pveha.run.ready_checks import Readiness, ask_readiness
from pytest_pveha.run.result_files import declared_key
from pytest_pveha.staging.trials.catalogue import plan_trials
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.pasteable_paths import shell_word
from pytest_pveha.terms.verdicts import INTERLOCK


def ask_site(inventory: InventoryFile, keep_look: Callable[[PresentSite], None]) -> Generator[PreflightAnswer]:
    """Yield an answer for each endpoint, each rule and each readiness check.

    Causes come before their consequences: first this machine, then the ways into the site, then the cluster itself.

    Args:
        keep_look: gets the same reading as a record's look, if every node responds.

    Raises:
        SiteBusy: the site is simulated, and a run uses it.
        UsageError: a file or secret that the inventory names can't be used.
    """
    yield _left_unhealed(inventory)
    yield from ask_local_programs(inventory)
    inventory, guest_answers = _with_guests(inventory)
    with visited(inventory) as site:
        observer = Observer(site, lambda kind, data: None)  # a check keeps no journal
        with each_node_asked(observer, Pass(site.clock, includes_inner=True)) as logins:
            replies = {endpoint: _membership(site, endpoint) for endpoint in site.cluster.endpoints}
            memberships = [reply for reply in replies.values() if isinstance(reply, Membership)]
            refusals = token_refusals(replies)
            powers = _power_states(observer)
            down = nodes_down(logins, memberships, powers)
            no_node_responds = cut_off(replies, logins, down)
            # ``causes`` sets ``follows`` on each answer that an earlier one explains, so that it needn't be printed
            causes = Causes(down, is_cut_off=no_node_responds is not None)
            yield from filter(None, [*down.values(), no_node_responds, ssh_blocked(logins, memberships)])
            if refusals:
                yield PreflightAnswer("no", "The API accepts our token", str(next(iter(refusals.values()))))
            not_refused = {name: reply for name, reply in replies.items() if name not in refusals}
            yield from starmap(causes.way_in, _ways_in(observer, not_refused, logins, powers))
            for answer in guest_answers:  # without the API, no guest can be found
                yield causes.folded(answer) if memberships else replace(answer, follows=True)
            yield causes.folded(ask_others(inventory, site))
            if memberships:
                unusable_bmcs = [name for name, power in powers.items() if isinstance(power, SiteError) or name in down]
                readiness = ask_readiness(inventory, observer)
                yield from causes.storages_offline(list(_of_checks(readiness)))
                yield from map(
                    causes.folded, _ask_cluster(inventory, observer, memberships[0], readiness, unusable_bmcs)
                )
                if not inventory.lacks_guests and not any(isinstance(login, SiteError) for login in logins.values()):
                    restores = site.backups is not None and site.backups.block.restore is not None
                    with suppress(SiteError):  # an answer says what couldn't be read
                        keep_look(read_site(inventory, site, asks_agents=restores))  # only a copy needs an agent
            else:
                yield _checks_not_run(token_refused=bool(refusals), is_cut_off=no_node_responds is not None)
        if not refusals:
            with one_pass(site.clock):
                yield from ask_backups(observer)
        yield from ask_alerts(site)
        yield from ask_papers(inventory, partial(declared_key, inventory))


def _checks_not_run(*, token_refused: bool, is_cut_off: bool) -> PreflightAnswer:
    """Return the one answer that stands for all readiness checks if the API can't be used."""
    why = "the API refuses our token" if token_refused else "no API endpoint can be used"
    title = f"The {len(checks_about('site'))} readiness checks"
    return PreflightAnswer("cant_tell", title, f"not run, because {why}", follows=token_refused or is_cut_off)


def _with_guests(inventory: InventoryFile) -> tuple[InventoryFile, list[PreflightAnswer]]:
    """Return the inventory with the guests that its rules select, and the answer about that if it has rules."""
    if not inventory.lacks_guests:
        return inventory, []
    title = "The cluster's guests are found"
    try:
        inventory = with_found_guests(inventory)
    except SiteError as error:
        return inventory, [PreflightAnswer("cant_tell", title, str(error))]
    saw = [f"{len(inventory.model.ha_guests)} are tested", *unmatched(inventory)]
    return inventory, [PreflightAnswer("yes", title, "; ".join(saw))]


def _ask_cluster(
    inventory: InventoryFile, observer: Observer, view: Membership, readiness: Readiness, unusable_bmcs: Collection[str]
) -> Iterator[PreflightAnswer]:
    """Yield the answers that need the API. No other node tries the ``unusable_bmcs``."""
    yield from _cluster_name_and_consent(inventory, view)
    yield from ask_rights(inventory, observer)
    for warning in expiring(inventory, observer.site):
        yield PreflightAnswer("no", "Renewal", warning, blocks=False, warns=True)
    yield from _of_checks(readiness)
    yield from ask_losses(inventory, observer)
    yield from (answer for answer in _predictions(inventory, observer) if answer.finding not in readiness.findings)
    yield from ask_faults(inventory, observer, unusable_bmcs)
    yield from ask_copies(inventory, observer.site)
    yield from _test_guests(inventory, observer.site)


def _test_guests(inventory: InventoryFile, site: Site) -> Iterator[PreflightAnswer]:
    """Yield whether the test guests, the granted trials and the evacuations are possible. It creates nothing."""
    if inventory.model.test_guests is None:
        return
    try:
        _, guests = laid_out(inventory, site)
        trials = [trial for trial in plan_trials(inventory, site) if grants(inventory, fault=trial.consent)]
    except (PreflightRefused, SiteError) as error:
        yield from not_laid_out(error, site)
        return
    yield PreflightAnswer("yes", TEST_GUESTS, ", ".join(f"{guest.sid} on {guest.node}" for guest in guests) or "none")
    yield from ask_trials(inventory, site, guests, trials)
    yield from ask_evacuations(inventory, site, guests)


def _ways_in(
    observer: Observer,
    replies: Mapping[str, Membership | SiteError],
    logins: Mapping[str, str | SiteError],
    powers: Mapping[str, PowerReading | SiteError],
) -> Iterator[tuple[str, PreflightAnswer]]:
    """Yield an answer for each API endpoint, login, BMC and PDU, each with the name of its node."""
    site = observer.site
    who = "API at" if site.cluster.proxmox else "Corosync of"
    has_view = any(isinstance(reply, Membership) for reply in replies.values())
    for endpoint, reply in replies.items():
        answer = answer_to(f"{who} {endpoint}", partial(_member, reply))
        # an unknown certificate only warns while another endpoint works
        others_serve = has_view and endpoint in site.cluster.distrusted
        yield endpoint, replace(answer, blocks=False, warns=True) if others_serve else answer
    for node in site.nodes:
        yield node.name, answer_to(f"SSH to {node.name}", partial(_logged_in, logins[node.name]))
    for node in site.nodes.named(powers):
        yield node.name, answer_to(f"BMC of {node.name}", partial(_power, node, observer, powers[node.name]))
    for node in site.nodes:
        if node.pdu is not None:
            yield node.name, replace(answer_to(f"PDU of {node.name}", partial(_outlets, node.pdu)), refuses_some=True)


def _left_unhealed(inventory: InventoryFile) -> PreflightAnswer:
    """Say whether earlier runs have left a fault unhealed, and whether a process is at work on that now."""
    unhealed = open_runs(inventory.key, os.environ).list()
    if not unhealed:
        return PreflightAnswer("yes", "Earlier runs", "no fault is left unhealed")
    holder = Lease(inventory.key).holder()
    if (healer := waited_for(holder, open_runs(inventory.key, os.environ))) is not None:
        return PreflightAnswer("no", "Earlier runs", f"{healer}; check again when it has ended")
    if holder is not None:  # that run heals its faults itself
        return PreflightAnswer(
            "no",
            "Earlier runs",
            f"one uses the cluster now (process {holder}: {unhealed[0]}); check again when it has ended",
        )
    return PreflightAnswer(
        "no",
        "Earlier runs",
        f"{unhealed[0]} left a fault unhealed; type: pveha heal --inventory {shell_word(inventory.path)}",
    )


def _membership(site: Site, endpoint: str) -> Membership | SiteError:
    try:
        return site.cluster.membership(at=endpoint)
    except SiteError as error:
        return error


def _member(view: Membership | SiteError) -> Answer:
    if isinstance(view, SiteError):
        raise view
    members = ", ".join(sorted(name for name, online in view.online.items() if online))
    return yes(f"cluster {view.cluster}, {'quorate' if view.quorate else 'NOT quorate'}, online: {members}")


def _logged_in(booted: str | SiteError) -> Answer:
    if isinstance(booted, SiteError):
        raise booted
    return yes(f"logged in, boot id {booted}")


def _power_states(observer: Observer) -> dict[str, PowerReading | SiteError]:
    """Ask all BMCs for their chassis power at once."""
    clock = observer.site.clock
    states = dict[str, PowerReading | SiteError]()

    def ask(name: str, bmc: Bmc) -> None:
        try:
            states[name] = bmc.power_state(clock.deadline(BMC))
        except SiteError as error:
            states[name] = error

    bmcs = {node.name: node.bmc for node in observer.site.nodes if node.bmc is not None}
    for task in [clock.spawn(f"bmc-{name}", partial(ask, name, bmc)) for name, bmc in bmcs.items()]:
        task.join()
    return states


def _power(node: Node, observer: Observer, reading: PowerReading | SiteError) -> Answer:
    """Answer the questions that the interlock asks about a BMC before a power cut."""
    if isinstance(reading, SiteError):
        raise reading
    if not reading.on:
        return no("chassis power is off; is it this node's BMC?")
    identity = own_bmc(observer, node)
    return yes(f"chassis power is on; {identity.saw}") if identity.verdict == "yes" else identity


def _outlets(pdu: Pdu) -> Answer:
    state = pdu.state()
    if state == "off":
        return no("its outlets are off; are they this node's?")
    return yes("its outlets are on" if state else "it doesn't tell the state of its outlets")


def _cluster_name_and_consent(inventory: InventoryFile, view: Membership) -> Iterator[PreflightAnswer]:
    """Check whether the API answers for the right cluster, and whether its owner consents."""
    declared = inventory.model.cluster.name
    if view.cluster == declared:
        yield PreflightAnswer("yes", "The API answers for the inventory's cluster", declared)
    else:
        yield PreflightAnswer(
            "no",
            "The API answers for the inventory's cluster",
            f"it answers for {view.cluster}, the inventory is for {declared}. Wrong endpoints, or the wrong inventory",
        )
    if inventory.simulated:
        return
    consent = inventory.model.consent
    if consent is None or not consent.destructive:
        return
    refusal = consent_refusal(
        inventory,
        now=consent.next_use(LiveClock().utc()),
        cluster_name=view.cluster,
        node_names=sorted(view.online),
        fault=None,
        target=None,
    )
    yield (
        PreflightAnswer("no", "Consent", refusal)
        if refusal
        else PreflightAnswer("yes", "Consent", f"valid, ticket {consent.ticket}")
    )


def _of_checks(readiness: Readiness) -> Iterator[PreflightAnswer]:
    """Yield an answer for each check without a finding, and then for each finding. ``ask_losses`` has the objections.

    A check that refuses no fault rejects the run if it fails. If it can't tell, it decides nothing, and only warns.
    """
    objections: list[Finding] = []
    for result in readiness.results:
        objections += result.objections
        is_plain = result.answer.verdict == "not_there" or not result.findings
        if is_plain and result.check.name != INTERLOCK:
            yield PreflightAnswer(result.answer.verdict, result.check.title, result.answer.saw)
    narrow = {(finding.code, finding.subject) for finding in readiness.gate.narrow}
    for finding, check in readiness.findings.items():
        if check.blocks:
            only = (finding.subject,) if (finding.code, finding.subject) in narrow else ()
            yield PreflightAnswer.of(check.title, finding, only=only)
        elif finding not in objections:
            fails = finding.level == "fail"
            yield replace(PreflightAnswer.of(check.title, finding, blocks=False), warns=not fails, rejects=fails)


def _predictions(inventory: InventoryFile, observer: Observer) -> Iterator[PreflightAnswer]:
    """Yield an answer for each setting that will fail a test."""
    for prediction in PREDICTIONS:
        for finding in inventory.levels.of(prediction.findings(inventory, observer)):
            yield PreflightAnswer.of(f"The configuration lets the test of {prediction.of} pass", finding, blocks=False)
