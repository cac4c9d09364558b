"""The names by which all parts know a watchdog and its test."""

from typing import Final

SOFTDOG: Final = "Software Watchdog"
"""The name of softdog (softdog.c), a timer of the same kernel that it watches."""

WATCHDOG_TEST: Final = "test_killed_daemon_resets_its_node"
"""The test that proves a node's watchdog."""
