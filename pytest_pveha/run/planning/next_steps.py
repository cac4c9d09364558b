"""What to do after a plan or a refusal, with commands that are ready to be pasted."""

import os
import shlex
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import pytest

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.consent import window_refusal
from pytest_pveha.inventory.one_off import copy_of, with_own_approval
from pytest_pveha.logbook.evidence.approved import SUFFIX
from pytest_pveha.run.approval import needed
from pytest_pveha.run.folder import reports
from pytest_pveha.run.planning.handover import Offer
from pytest_pveha.run.planning.permission_options import given_guests
from pytest_pveha.run.selection import acceptance
from pytest_pveha.run.selection.preset import RESTORE_ALL
from pytest_pveha.run.selection.remaining_tests import OPTION as CONTINUE
from pytest_pveha.run.selection.remaining_tests import TYPED
from pytest_pveha.run.selection.selection_inputs import is_bare, preset_of
from pytest_pveha.terms.permissions import OPTIONS, pytest_option
from pytest_pveha.terms.purposes import ACCEPTANCE, OF_UPDATES, QUICK

_PLAN_OPTIONS = ("--pveha-plan", "--pveha-no-connect")
"""The beginnings of the options that only a plan has."""
_WITH_VALUES = ("--pveha-plan-json", "--pveha-plan-standing", *map(pytest_option, OPTIONS))


class NextSteps:
    """Repeats the selection of a pytest session, whose tests are for that purpose, in the commands that follow it."""

    def __init__(
        self, config: pytest.Config, inventory: InventoryFile, purpose: str, *, only_due: bool = False
    ) -> None:
        self._config = config
        self._inventory = inventory
        self._purpose = purpose
        self._only_due = only_due
        self._is_copy = False

    def with_copy(self) -> NextSteps:
        """Return the steps that follow once the inventory's copy has the proposed consent."""
        model = self._inventory.model
        if model.consent is not None:
            model = model.model_copy(update={"consent": with_own_approval(model.consent)})
        copy = replace(self._inventory, path=copy_of(self._inventory.path), model=model)
        steps = NextSteps(self._config, copy, self._purpose, only_due=self._only_due)
        steps._is_copy = True
        return steps

    def after_proposal(self, *, standing: bool, hindered: bool) -> str:
        """Say what to do with the consent that the plan proposes.

        Args:
            standing: whether that has a recurring window.
            hindered: whether the site stands in the way of some tests.
        """
        present = self._inventory.model.consent
        put = f"Add it to {self._file}" if present is None else f"Replace the consent in {self._file} by it"
        sentences = ["Have this consent approved.", f"{put}, and fill in granted_by and ticket."]
        if present is not None and present.is_standing and not standing:
            sentences.append("Put the standing consent back afterwards.")
        return " ".join([*sentences, self._once_it_is_written(hindered=hindered)])

    def after_proposal_for_copy(self, *, hindered: bool) -> str:
        """Say what to do with the consent for a single crash, beside a standing one."""
        copy = self.with_copy()
        return (
            f"Have this consent approved. Your job needs {self._file} as it is, so copy that to {copy._file}. There, "
            f"set `production: {self._inventory.production}`, replace the consent by this one, and fill in granted_by "
            f"and ticket. {copy._once_it_is_written(hindered=hindered)}"
        )

    def _once_it_is_written(self, *, hindered: bool) -> str:
        first = self._before_the_run(unsigned=needed(self._inventory), hindered=hindered)
        return first or f"Then run: {self._run_command(has_new_consent=True)}"

    def after_limited_proposal(self) -> str:
        """Say what to do if the present consent protects guests that the proposed one would not.

        The present one must stay in the inventory, because the next block takes its limits, such as ``never_touch``.
        """
        return (
            "The present consent protects some guests, so this plan shows less than the block below grants. Give it "
            f"`destructive: false` and `bystanders: all` in {self._file}, and run: {self._consent_command()}"
        )

    def after_refusal(self, reasons: Sequence[str], now: datetime, *, unsigned: bool, hindered: bool) -> str:
        """Say what to do if the consent refuses tests now, for these reasons.

        If the only reason is a window that will open later, the user needs no new consent.
        """
        if (consent := self._inventory.model.consent) is not None:
            begin, end = consent.opening(now)
            closed = window_refusal(consent, now)
            if closed and begin < end and all(reason.endswith(closed) for reason in reasons):
                first = self._before_the_run(unsigned=unsigned, hindered=hindered)
                return first or f"When the window is open, run: {self._run_command()}"
        return self.ask_for_consent()

    def after_grant(self, *, unsigned: bool, hindered: bool, is_new: bool = False) -> str:
        """Say what to do if the present or a new consent grants the plan. ``unsigned``: it lacks the approval."""
        return self._before_the_run(unsigned=unsigned, hindered=hindered) or self._run_command(has_new_consent=is_new)

    def ask_for_consent(self) -> str:
        return f"To get a consent for this, run: {self._consent_command()}"

    def allow_all(self, offers: Sequence[Offer]) -> str:
        return f"To allow {'all of ' if len(offers) > 1 else ''}that, run: {self._consent_command(offers)}"

    def first_consent(self) -> str:
        """Return the command that proposes a consent. Whoever hasn't chosen any tests gets that of an acceptance."""
        if self._purpose not in OF_UPDATES and is_bare(self._config):
            return self._plan_command(ACCEPTANCE, ["--consent"])
        return self._consent_command()

    @property
    def _file(self) -> str:
        return self._short(self._inventory.path)

    def _before_the_run(self, *, unsigned: bool, hindered: bool) -> str:
        """Say what must happen before a run that the consent grants; empty if nothing must."""
        consent = self._inventory.model.consent
        if hindered:
            return f"Correct what stands in the way, and plan again: {self._replan_command()}"
        if not unsigned or consent is None or consent.approval is None:
            return ""
        plan = self._short(self._inventory.file(consent.approval.file)).removesuffix(SUFFIX)
        signing = shlex.join(["pveha", "approve", plan, "--key", "FILE", "--identity", "ID"])
        return f"Write the plan with `{self._replan_command('--json', plan)}`, and have it signed: {signing}"

    def _consent_command(self, offers: Sequence[Offer] = ()) -> str:
        """Return the command that proposes a consent for the session's tests, and accepts these offers."""
        option = self._config.option
        words = ["--standing", option.pveha_plan_standing] if option.pveha_plan_standing else []
        words.append("--consent")
        if option.pveha_plan_shutdowns:
            words.append("--shutdowns")
        if option.pveha_plan_site_reset:
            words.append("--site-reset")
        given = given_guests(self._config)
        for offer in offers:
            given[offer.option] += offer.guests
        for name, sids in given.items():
            if sids:
                words += [name, ",".join(dict.fromkeys(sids))]
        return self._plan_command(QUICK if self._purpose == QUICK else option.pveha_preset, words)

    def _replan_command(self, *words: str) -> str:
        """Return the command that plans the session's tests under the inventory's consent."""
        option = self._config.option
        if self._purpose in OF_UPDATES:
            return self._plan_command(None, ["--plan", *words])
        return self._plan_command(option.pveha_preset, ["--no-connect", *words] if option.pveha_no_connect else words)

    def _plan_command(self, preset: str | None, more: Sequence[str]) -> str:
        """Return a command that plans the session's tests, with these further options."""
        option = self._config.option
        if self._purpose in OF_UPDATES:
            return shlex.join([*self._update(), *more])
        values = {
            "--preset": preset,
            "--scope": option.pveha_scope,
            "--node": option.pveha_node,
            "--production": option.pveha_production,
            "-m": "" if option.markexpr == "destructive" else option.markexpr,
            "-k": option.keyword,
        }
        words = []
        for name, value in values.items():
            if value:
                words += [name, value]
        if option.pveha_restore_all:
            words.append(RESTORE_ALL)
        return shlex.join(["pveha", "plan", self._file, *words, *more, *self._for_pytest()])

    def _run_command(self, *, has_new_consent: bool = False) -> str:
        """Return the command that starts the run which the session plans."""
        if self._purpose in OF_UPDATES:
            return shlex.join([*self._update(), "--", "COMMAND"])
        # if ``pveha`` has started pytest, this variable has the command that the user typed
        if typed := os.environ.get(TYPED):
            words = shlex.split(typed)
            if self._is_copy:
                words[2] = self._file
            consent_chooses_preset = has_new_consent or acceptance.has_consent(self._inventory)
            is_acceptance = words[3:] == ["--preset", ACCEPTANCE] and consent_chooses_preset and not self._only_due
            # a bare pytest can't start with both pytest-ansible and testinfra, and ``pveha run`` leaves the latter out
            if is_acceptance and not self._config.pluginmanager.has_plugin("pytest-ansible"):
                return shlex.join(["pytest", "--inventory", words[2], "-m", "destructive"])
            return self._for_the_rest(words, "--if-due")
        given = [str(word) for word in self._config.invocation_params.args]
        # drop the options that only a plan has, with their values
        kept = [
            word
            for before, word in zip(["", *given], given, strict=False)
            if before not in _WITH_VALUES and not word.startswith(_PLAN_OPTIONS)
        ]
        if self._is_copy:  # the last one counts
            kept.append(f"--inventory={self._file}")
        return self._for_the_rest(["pytest", *kept], "--pveha-if-due")

    def _for_the_rest(self, words: Sequence[str], if_due: str) -> str:
        """Join the command, and add the option ``if_due`` if an acceptance is begun and nothing limits the run yet."""
        is_limited = if_due in words or self._config.getoption("--pveha-if-due") or self._config.getoption(CONTINUE)
        return shlex.join([*words, if_due] if self._only_due and not is_limited else words)

    def _update(self) -> list[str]:
        """Return the words of the ``pveha update`` command as it was typed, with ``--continue`` if it continues one."""
        words = shlex.split(os.environ.get(TYPED, "")) or ["pveha", "update", self._file]
        if self._config.option.pveha_update:
            words.append("--continue")
        return [word for word in words if word != "--reports=reports"]

    def _for_pytest(self) -> list[str]:
        """Return the paths and options that ``pveha plan`` only passes on."""
        config = self._config
        words = list[str]()
        if config.args_source is config.ArgsSource.ARGS:
            words += [self._short(Path(word)) for word in config.args]
        if config.getoption("--pveha-if-due") and preset_of(config).ends_with_record:
            words.append("--pveha-if-due")
        for name in ("--pveha-within", "--pveha-campaign", "--pveha-seed", CONTINUE):
            if (value := config.getoption(name)) is not None:
                words.append(f"{name}={value}")
        words += [f"--deselect={test}" for test in config.option.deselect or ()]
        if (folder := reports(config)) != config.rootpath / "reports":  # its runs decide whose turn it is
            words.append(f"--pveha-reports={self._short(folder)}")
        return ["--", *words] if words else []

    def _short(self, path: Path) -> str:
        here = self._config.invocation_params.dir
        return str(path.relative_to(here) if path.is_relative_to(here) else path)
