"""Keep secrets out of the values that a user's test shows."""

import os
import re

from pytest_pveha.base.site_commands import SECRET_VARIABLES
from pytest_pveha.handles.wire import redaction

_ENVIRONMENT = re.compile(r"\benviron\(\{.*\}\)")
"""How ``os.environ`` shows itself. It may have secrets that we don't know."""


def without_secrets(text: str) -> str:
    """Return the text without the environment, the inventory's secrets, and anything that looks like a credential.

    That covers the secrets that the run has used, and all that the inventory takes from environment variables.
    """
    for name in SECRET_VARIABLES:
        redaction.hide(os.environ.get(name, ""))
    return redaction.scrub_pieces(_ENVIRONMENT.sub("os.environ", text))
