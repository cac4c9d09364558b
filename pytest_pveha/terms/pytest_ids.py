"""The parts of a pytest id. The examples are for ``nodes/test_crash.py::test_hang[pve1]``.

A target may contain ``::`` and brackets, as an IPv6 address does.
"""

import re

PACKAGE = "pytest_pveha/"
"""The ids of installed suites begin with it, and those of a clone don't."""

_STEP = re.compile(r"(?:-|(?<=\[))step-\d+(?=\]$)")


def plain(test_id: str) -> str:
    """Return a test's id without the step number of a campaign."""
    return _STEP.sub("", test_id).removesuffix("[]")


def file_of(test_id: str) -> str:
    """Return ``nodes/test_crash.py``. A path without a test is returned whole."""
    return test_id.partition("::")[0]


def function_of(test_id: str) -> str:
    """Return ``test_hang``."""
    return without_target(test_id).rpartition("::")[2]


def target_of(test_id: str) -> str:
    """Return ``pve1``; empty for a test without parameters."""
    return test_id.partition("[")[2].removesuffix("]")


def without_target(test_id: str) -> str:
    """Return ``nodes/test_crash.py::test_hang``."""
    return test_id.partition("[")[0]


def without_file(test_id: str) -> str:
    """Return ``test_hang[pve1]``."""
    brackets = test_id.removeprefix(without_target(test_id))
    return function_of(test_id) + brackets
