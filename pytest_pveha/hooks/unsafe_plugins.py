"""Other plugins' options that would run tests again, at the same time or in random order, and so break a site again."""

from typing import Any

import pytest

ONE_BY_ONE = "tests that break a cluster go one at a time, once, in order"


def refuse_unsafe_plugins(config: pytest.Config) -> None:
    """Raise pytest.UsageError, with all options to leave out, if the command line or the settings have such options."""
    options = config.option

    def given(name: str) -> Any:
        return getattr(options, name, None)

    unsafe = {
        "-n (tests at the same time on one cluster)": given("numprocesses") or given("tx"),
        "--looponfail (it would break the cluster again)": given("looponfail"),
        "--reruns (it would break the cluster again)": (
            given("reruns") or given("force_reruns") or _is_set(config, "reruns")
        ),
        "--retries (it would break the cluster again)": given("retries") or _is_set(config, "retries"),
        "--keep-duplicates (it would break the cluster again)": given("keepduplicates"),
        "--forked (what a test broke would be forgotten with its process)": given("forked"),
        "--count (it would break the cluster again)": (given("count") or 1) != 1,
        "--random-order (from harmless to harsh)": (
            # pytest-random-order gives its default a type of its own
            given("random_order_enabled") or type(given("random_order_bucket")) is str
        ),
        "pytest-randomly (type -p no:randomly)": (
            config.pluginmanager.hasplugin("randomly") and given("randomly_reorganize") is not False
        ),
        "--timeout-method=thread (it would end the process with the cluster still broken; type signal)": (
            given("timeout_method") == "thread" or "thread" in _ini(config, "timeout_method")
        ),
    }
    if refused := [option for option, wanted in unsafe.items() if wanted]:
        raise pytest.UsageError(f"{ONE_BY_ONE}; leave out {'; '.join(refused)}")


def _is_set(config: pytest.Config, key: str) -> bool:
    """Return whether another plugin's ini key asks for one or more."""
    return _ini(config, key) not in ("", "0")


def _ini(config: pytest.Config, key: str) -> str:
    """Return the value of another plugin's ini key; empty if no plugin has this key."""
    try:
        return str(config.getini(key) or "")
    except ValueError:
        return ""
