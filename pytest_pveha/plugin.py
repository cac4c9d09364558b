"""The pytest plugin: its options, and whether this session needs the rest of the package.

Every pytest run with this interpreter loads this module, so it imports almost nothing. It registers hooks and fixtures
only if an inventory is given or the ini key ``pveha`` is set.
"""

import argparse
import gc
import os
import re
import shlex
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

SCOPES = ("one-per-role", "covering", "one-per-room", "all")

MARKERS = (
    "destructive(blast=…, expected=…, breaks=…, site_reset=…, combined=…, in_a_row=…): breaks something, and heals it",
    "readiness: only reads the cluster, and breaks nothing",
    "scenario(name): the scenario of the record that the test belongs to, or the part of it that it shows",
    "roles(*names): the roles that the victim plays; the test runs once for each",
    "needs(**what): what the cluster must have for the test to apply",
    "commits(write=…, read=…): two commands that write numbers into the guest's database, and read them back",
    "repeats(*tests): these tests inject the same faults, so small scopes leave the test out if all of them run",
)

_SETTINGS = ("pytest.toml", ".pytest.toml", "pytest.ini", ".pytest.ini", "pyproject.toml", "tox.ini", "setup.cfg")
_TAKE_PATHS = (
    *("--inventory", "--pveha-inventory", "--pveha-reports", "--pveha-signing-key", "--pveha-plan-json"),
    *("--pveha-continue", "--pveha-transcript", "--html", "--css"),
)
"""Options of plugins that take a path. pytest-html is always there."""
_OURS = re.compile(r"""^\s*pveha\s*=\s*["']?(true|yes|on|1)\b""", re.IGNORECASE | re.MULTILINE)
"""The ini key that says that a configuration is for our suites."""
_NEW_OBJECTS = 50_000
"""How many objects are made between two searches for garbage. Most of those of a plan or a journal stay to the end."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Register the options that begin with ``--pveha``. ``--inventory`` follows in pytest_load_initial_conftests."""
    group = parser.getgroup("pveha", "Proxmox VE high availability")
    group.addoption(
        "--pveha-inventory", metavar="FILE", help="the cluster under test (also --inventory, PVEHA_INVENTORY)"
    )
    group.addoption(
        "--pveha-scope",
        choices=SCOPES,
        default=None,
        help="which targets: one-per-role (default if simulated), covering (on real clusters), one-per-room, or all",
    )
    group.addoption(
        "--pveha-preset",
        choices=("quick", "acceptance"),
        help="quick: the six classic tests, once each; acceptance: all that a complete record needs, and that record",
    )
    group.addoption("--pveha-restore-all", action="store_true", help="restore every HA guest, whatever the budget")
    group.addoption("--pveha-node", metavar="NAME", help="only the tests that break one node, and all on this one")
    group.addoption(
        "--pveha-production",
        choices=("spare", "once", "all"),
        help="production guests never crash, crash once each, or crash with every node (default: the inventory's)",
    )
    group.addoption("--pveha-within", metavar="TIME", help='as many tests as fit into "8 h"; the next run has the rest')
    group.addoption("--pveha-if-due", action="store_true", help="start only if the acceptance lacks what this run adds")
    group.addoption("--pveha-continue", metavar="RUN", help="only the tests that weren't accepted in that run's folder")
    group.addoption(
        "--pveha-baseline",
        metavar="RUN",
        help="compare with this earlier run, last-accepted, or none (default: the pinned run, or the last accepted)",
    )
    group.addoption(
        "--pveha-fail-on",
        choices=("regression", "warning", "renewal", "incomplete"),
        action="append",
        help="fail an accepted run while a figure is worse than before (exit code 9), it has a warning (10), "
        "or its token, consent or a pinned certificate must be renewed (10). The first and last also hold if nothing "
        "is due; may be repeated. An incomplete record always fails (6)",
    )
    group.addoption(
        "--pveha-keep-going", action="store_true", help="on a simulated cluster, run riskier tests after a failure, too"
    )
    group.addoption("--pveha-real-only", action="store_true", help="refuse a simulated cluster, for example in CI")
    group.addoption("--pveha-reports", metavar="DIR", help="where run folders go (default: reports/ beside the config)")
    group.addoption(
        "--pveha-signing-key",
        metavar="FILE",
        help="OpenSSH key that signs the evidence: a private key, or a public key whose private key is in an agent",
    )
    group.addoption("--pveha-transcript", metavar="FILE", help="append every request and reply to that file")
    group.addoption("--pveha-plan", action="store_true", help="say what would be broken, and run no test at all")
    group.addoption("--pveha-plan-json", metavar="FILE", help="with --pveha-plan: the plan goes to that file too")
    group.addoption("--pveha-plan-consent", action="store_true", help="with --pveha-plan: the consent that it needs")
    group.addoption(
        "--pveha-plan-standing", metavar="WINDOW", help="with --pveha-plan-consent: one for this recurring window"
    )
    group.addoption(
        "--pveha-plan-shutdowns", action="store_true", help="with --pveha-plan: also ask to shut down guests"
    )
    for name in ("may-shut-down", "may-restart", "keep-running"):
        group.addoption(f"--pveha-plan-{name}", metavar="GUESTS", help=f"with --pveha-plan-consent: plan's --{name}")
    group.addoption(
        "--pveha-plan-site-reset", action="store_true", help="with --pveha-plan: also tests that may reset all nodes"
    )
    group.addoption("--pveha-no-connect", action="store_true", help="with --pveha-plan: from the inventory alone")
    group.addoption("--pveha-update", metavar="RUN", help="only for `pveha update`: the update that it continues")
    group.addoption("--pveha-update-node", metavar="NODE", action="append", help="only for `pveha update`: its --node")
    group.addoption("--pveha-update-if-due", action="store_true", help="only for `pveha update`: its --if-due")
    group.addoption("--pveha-update-fence", metavar="NODES", help="only for `pveha update`: its --fence")
    group.addoption("--pveha-update-wait", metavar="TIME", help="only for `pveha update`: its --wait")
    group.addoption("--pveha-campaign", metavar="N", type=int, help="N scenarios, drawn at random from the selection")
    group.addoption("--pveha-seed", metavar="S", type=int, help="with --pveha-campaign: which draw; default: 1")
    group.addoption("--pveha-step", metavar="K", type=int, help="with --pveha-campaign: its K-th scenario alone")
    parser.addini("pveha", "this configuration is meant for pytest-pveha's suites", type="bool", default=None)


def pytest_addhooks(pluginmanager: pytest.PytestPluginManager) -> None:
    """Let testinfra and pytest-ansible both add ``--ansible-inventory``, if the command has ``--inventory``.

    pytest would end with a traceback at the second. We can't prevent that if it loads both before us.
    """
    config = pluginmanager.get_plugin("pytestconfig")
    if isinstance(config, pytest.Config) and typed(config.invocation_params.args):
        for plugin in ("testinfra", "pytest-ansible"):
            config._parser.getgroup(plugin)._arggroup.conflict_handler = "resolve"


@pytest.hookimpl(tryfirst=True)  # before pytest imports the conftest.py of a folder that it took for one with tests
def pytest_load_initial_conftests(early_config: pytest.Config, parser: pytest.Parser, args: list[str]) -> None:
    """Register ``--inventory``, unless another plugin such as pytest-ansible has done so: then we only read it."""
    if not early_config.getini("pveha"):
        _refuse_lost_config(early_config)
    try:
        parser.addoption("--inventory", metavar="FILE", dest="pveha_plain_inventory", help="as --pveha-inventory")
    except argparse.ArgumentError, ValueError:  # another plugin has registered it
        return


@pytest.hookimpl(tryfirst=True)  # before the reporters read where to write
def pytest_configure(config: pytest.Config) -> None:
    """Register markers, fixtures and hooks if this session is for our suites."""
    inventory = inventory_option(config)
    configured = bool(config.getini("pveha") or config.getoption("--pveha-inventory"))
    is_for_us = configured or (config.getini("pveha") is None and _names_site(config))  # false switches us off
    planning = config.getoption("--pveha-plan")
    if planning:
        config.option.collectonly = True  # pytest itself then runs no test, even if our hooks are blocked
    if planning and (inventory is None or not is_for_us):
        raise pytest.UsageError("--pveha-plan needs the cluster to plan for; name it with --pveha-inventory FILE")
    if is_for_us:
        for marker in MARKERS:
            config.addinivalue_line("markers", marker)
        _import_without_rewriting(config)
        with _loading_modules():
            from pytest_pveha.hooks.activation import activate, use_defaults
            from pytest_pveha.hooks.head_start import await_turn
            from pytest_pveha.hooks.transcript import Transcript

        await_turn(config)  # `pveha demo` starts pytest early, and holds it back here
        if inventory is not None:
            config.pluginmanager.register(Transcript(config), "pveha-transcript")
        # only the inventory has switched us on, so the project's configuration lacks our settings
        if not configured:
            use_defaults(config)
        activate(config, Path(inventory) if inventory is not None else None)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, exitstatus: int, config: pytest.Config) -> None:
    """Say where the suites are, if an inventory was given in a folder without tests."""
    inventory = inventory_option(config)
    here = config.invocation_params.dir
    collected = getattr(getattr(terminalreporter, "_session", None), "testscollected", None)
    if exitstatus != pytest.ExitCode.NO_TESTS_COLLECTED or inventory is None or collected != 0:
        return
    # the user named paths, or another plugin's inventory
    if config.args != [str(here)] or not _describes_site(here / Path(inventory).expanduser()):
        return
    installed = Path(__file__).parent / "suites"
    # a wheel has the suites inside the package, and a clone beside it
    suites = ["--pyargs", "pytest_pveha.suites"] if installed.is_dir() else [str(installed.parents[1] / "suites")]
    marks = ["-m", config.option.markexpr or "readiness"]
    command = shlex.join(["pytest", f"--pveha-inventory={inventory}", *suites, *marks])
    terminalreporter.write_line(f"There are no tests in {here}. To run the suites, type:")
    terminalreporter.write_line(f"  {command}", bold=True)


def _import_without_rewriting(config: pytest.Config) -> None:
    """Let Python import our package from its own bytecode. pytest still rewrites the asserts of the suites.

    pytest would compile all of it again. That takes seconds, and in a read-only installation it happens in every run.
    """
    hook = config.pluginmanager.rewrite_hook
    marked: set[str] = getattr(hook, "_must_rewrite", set())  # --assert=plain marks nothing
    marked -= {name for name in marked if name.partition(".")[0] == __package__}  # this changes pytest's own set


@contextmanager
def _loading_modules() -> Iterator[None]:
    """Keep the garbage collector off the modules that the body imports: they stay to the end. That saves a second."""
    if not gc.isenabled() or f"{__package__}.hooks.activation" in sys.modules:
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.set_threshold(_NEW_OBJECTS)
        gc.enable()


def _names_site(config: pytest.Config) -> bool:
    """Return whether ``--inventory`` is given, and is meant for us."""
    if shared := _other_plugins_inventory(config):
        return _describes_site(config.invocation_params.dir / Path(shared).expanduser())
    return bool(getattr(config.option, "pveha_plain_inventory", None))


def _describes_site(path: Path) -> bool:
    """Return whether the file looks like an inventory of ours. Another plugin's ``--inventory`` has another format."""
    # not lazy: pytest reads every global of a plugin, and that would load it
    from pytest_pveha.base.whole_files import read_whole, text_of

    try:
        text = text_of(read_whole(path))
    except OSError:
        return False
    return all(re.search(rf"^{block}:", text, re.MULTILINE) for block in ("site", "cluster", "nodes"))


def inventory_option(config: pytest.Config) -> str | None:
    """Return what ``--pveha-inventory``, ``--inventory`` or PVEHA_INVENTORY names, in this order."""
    own: str | None = config.getoption("--pveha-inventory") or getattr(config.option, "pveha_plain_inventory", None)
    return own or _other_plugins_inventory(config) or os.environ.get("PVEHA_INVENTORY") or None


def _other_plugins_inventory(config: pytest.Config) -> str | None:
    """Return the value typed after another plugin's ``--inventory``, but not that option's default."""
    if hasattr(config.option, "pveha_plain_inventory"):
        return None
    usual = [*config.getini("addopts"), *shlex.split(os.environ.get("PYTEST_ADDOPTS", ""))]
    return typed([*usual, *config.invocation_params.args])


def typed(args: Sequence[str | os.PathLike[str]]) -> str | None:
    """Return the value of the last ``--inventory`` on a command line."""
    value = None
    words = [str(word) for word in args]
    for place, word in enumerate(words):
        if word == "--inventory":
            value = "".join(words[place + 1 : place + 2])
        elif word.startswith("--inventory="):
            value = word.partition("=")[2]
    return value


def _refuse_lost_config(config: pytest.Config) -> None:
    """Refuse to run if pytest looked for its configuration beside the inventory, and so missed the project's.

    pytest chooses its root before it knows our options: in ``--inventory /elsewhere/x.yml`` it takes the path for a
    test.
    """
    words = [str(word) for word in config.invocation_params.args]
    # with -c the settings are the named ones, and then --inventory may belong to another plugin
    path_options = ("--inventory",) if config.known_args_namespace.inifilename else _TAKE_PATHS
    spaced = [word for word in words if word in path_options]  # typed as `--option PATH`, not `--option=PATH`
    if not spaced:
        return
    settings = _nearest_settings(config.invocation_params.dir)
    if settings is None or settings == config.inipath:
        return
    corrected = shlex.join(words)
    for option in spaced:
        corrected = corrected.replace(f"{option} ", f"{option}=")
    raise pytest.UsageError(
        f"pytest took the path after {spaced[0]} for a test, looked for its settings there and so missed "
        f"{settings}; nothing was run. Type instead: pytest {corrected}"
    )


def _nearest_settings(directory: Path) -> Path | None:
    """Return the nearest of pytest's configuration files that has our ini key, in this directory or above it."""
    for folder in (directory, *directory.parents):
        for name in _SETTINGS:
            settings = folder / name
            if settings.is_file() and _OURS.search(settings.read_text(encoding="utf-8", errors="replace")):
                return settings
    return None
