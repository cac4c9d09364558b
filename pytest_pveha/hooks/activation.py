"""Register our fixtures and hooks in a pytest session, once its inventory is known to be usable."""

import logging
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from pytest_pveha.base import extensions
from pytest_pveha.base.errors import PvehaError, SiteError
from pytest_pveha.hooks import events, fixtures, host_fixture
from pytest_pveha.hooks.asserts import Asserts
from pytest_pveha.hooks.handle_names_and_hints import FirstGuesses
from pytest_pveha.hooks.html_page import HtmlPage
from pytest_pveha.hooks.interruptions import Interruptions
from pytest_pveha.hooks.outcomes import Outcomes
from pytest_pveha.hooks.pinned_tests import PinnedTests
from pytest_pveha.hooks.progress import Progress, early_step
from pytest_pveha.hooks.selected_tests import SelectedTests
from pytest_pveha.hooks.session import RunSession
from pytest_pveha.hooks.terminal_prompt import Prompt
from pytest_pveha.hooks.unsafe_plugins import refuse_unsafe_plugins
from pytest_pveha.hooks.update import UpdateSession
from pytest_pveha.hooks.verdict_entries import VerdictEntries
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.results.history import history
from pytest_pveha.run.crash_notice import crash_notice
from pytest_pveha.run.folder import reports
from pytest_pveha.run.found_guests import as_last_seen, with_found_guests
from pytest_pveha.run.planning.alerts import check_expected
from pytest_pveha.run.planning.codes import check_levels
from pytest_pveha.run.planning.planner import only_plans
from pytest_pveha.run.read_only import one_reading
from pytest_pveha.run.selection import acceptance
from pytest_pveha.run.selection.selection_inputs import is_bare
from pytest_pveha.run.selection.suite_files import SUITES, default_paths
from pytest_pveha.run.selection.suite_test import INVENTORY
from pytest_pveha.run.update.request import UpdateRequest
from pytest_pveha.terms.purposes import ACCEPTANCE
from pytest_pveha.terms.updates import STEPS
from pytest_pveha.terms.words import clean


def use_defaults(config: pytest.Config) -> None:
    """Give a project without our configuration the tests and the root folder that ``pveha run`` has there."""
    here = config.invocation_params.dir
    if config.inipath is None and not config.option.rootdir:
        config._rootpath = here  # pytest chose it by the inventory's path, which it took for a test's
    config._inicache["testpaths"] = paths = default_paths(here)
    if config.args_source is not config.ArgsSource.ARGS:
        config.args = paths
        config.args_source = config.ArgsSource.TESTPATHS


def _load(config: pytest.Config, path: Path) -> tuple[InventoryFile, UpdateRequest | None]:
    """Return the checked inventory, and the update that the options ask for. Warn if an earlier run has crashed."""
    try:
        inventory = load(config.invocation_params.dir / path.expanduser())
        extensions.load()
        check_levels(inventory)
        check_expected(inventory)
        update = UpdateRequest.of(config, inventory)
    except PvehaError as error:
        raise pytest.UsageError(str(error)) from None
    if inventory.simulated and config.getoption("--pveha-real-only"):
        raise pytest.UsageError(f"{inventory.path}: the cluster is simulated, and --pveha-real-only refuses that")
    if not config.option.collectonly or only_plans(config):
        refuse_unsafe_plugins(config)
        if update is None and (notice := crash_notice(inventory)):  # `pveha update` has said it
            sys.stderr.write(f"{clean(notice)}\n")
    return inventory, update


def _with_guests(config: pytest.Config, inventory: InventoryFile) -> InventoryFile:
    """Return the inventory with the cluster's guests; with those of the last run if no node may be contacted."""
    option = config.option
    if not inventory.lacks_guests or option.help or option.showfixtures:
        return inventory
    offline = config.getoption("--pveha-no-connect") if only_plans(config) else option.collectonly
    if not offline:
        return with_found_guests(inventory)
    earlier_runs = history(reports(config), inventory.name, inventory.model.cluster.name, simulated=inventory.simulated)
    return as_last_seen(inventory, earlier_runs)


def _takes_preset_of_consent(config: pytest.Config, inventory: InventoryFile) -> bool:
    """Return whether the consent chooses the tests. A plan for a new consent doesn't inherit that choice."""
    return acceptance.has_consent(inventory) and is_bare(config) and not config.option.pveha_plan_consent


def _collect_update_steps(config: pytest.Config) -> None:
    """Add the steps of an update to the acceptance's tests. Their file has a name that pytest otherwise ignores."""
    config.addinivalue_line("python_files", Path(STEPS).name)
    config.args.append(str(SUITES / STEPS))


def activate(config: pytest.Config, path: Path | None) -> None:
    """Register fixtures and hooks, for the inventory in that file if there is one.

    Raises:
        pytest.UsageError: the inventory cannot be used, or the command line would make the run unsafe.
    """
    # outside a git repository, pytest-ansible warns that it finds no molecule scenarios
    logging.getLogger("pytest_ansible.plugin").addFilter(lambda record: "git root" not in record.getMessage())
    why_no_guests = ""
    inventory = pinned = update = None
    if path is not None:
        inventory, update = _load(config, path)
        if only_plans(config):
            reading = ExitStack()  # all steps of a plan share one connection, until pytest ends
            config.add_cleanup(reading.close)
            reading.enter_context(one_reading(inventory))
        try:
            with early_step("reading the cluster's guests"):
                inventory = _with_guests(config, inventory)
        except SiteError as error:
            why_no_guests = f"the cluster's guests can't be read: {error}"
        except PvehaError as error:
            raise pytest.UsageError(str(error)) from None
        if update is not None and update.renews:
            _collect_update_steps(config)
        if update is None and _takes_preset_of_consent(config, inventory):
            config.option.pveha_preset = ACCEPTANCE
        with early_step("planning the test guests and their trials"):
            pinned = PinnedTests(config, inventory, update)
        inventory = config.stash[INVENTORY] = pinned.inventory
        config.pluginmanager.register(HtmlPage(config, inventory), "pveha-html-title")
        config.pluginmanager.register(Asserts(), "pveha-asserts")
        config.pluginmanager.register(FirstGuesses(), "pveha-first-guesses")
    progress = Progress(config)
    selected = SelectedTests(config, pinned, progress)
    interruptions = Interruptions(config, progress)
    prompt = Prompt(lambda text: progress.prose(text, "yellow", "bold"), input_line=progress)
    outcomes = Outcomes(config, progress, selected, interruptions, prompt)
    entries = VerdictEntries(config, progress)
    plugins = {
        "pveha-fixtures": fixtures,
        "pveha-events": events,
        "pveha-progress": progress,
        "pveha-selection": selected,
        "pveha-outcomes": outcomes,
        "pveha-entries": entries,
        "pveha-hooks": RunSession(
            config, inventory, progress, selected, interruptions, outcomes, entries, prompt, why_no_guests
        ),
        "pveha-interruptions": interruptions,
    }
    if inventory is not None and not host_fixture.has_named_hosts(config):
        plugins["pveha-host"] = host_fixture
    if update is not None and pinned is not None:
        plugins["pveha-update"] = UpdateSession(config, progress, update, lambda: pinned.turns)
    for name, plugin in plugins.items():
        if config.pluginmanager.register(plugin, name) is None:  # the user has blocked it
            raise pytest.UsageError(
                f"-p no:{name} takes away what keeps a cluster safe; leave it out, or use -p no:pveha"
            )
