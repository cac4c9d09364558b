"""The events that the suites judge: each file has one, and it is a fixture for the tests of any project.

The decorator is in ``pytest_pveha.event``. They may import it, ``handles``, ``observe``, ``faults`` and ``scenario``.
"""

from pytest_pveha.hooks.events.clean_reboot import clean_reboot as clean_reboot
from pytest_pveha.hooks.events.power_loss import power_loss as power_loss
