"""Ceph's JSON. Its floats may be a bare ``inf`` or ``nan``, as in ``read_balance`` of Ceph 18.2.0 to 18.2.4."""

import json
import re
from typing import Any

_TEXT_OR_FLOAT = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|-?\b(?:inf|nan)\b', re.DOTALL)
_SPELLED = {b"inf": b"Infinity", b"-inf": b"-Infinity", b"nan": b"NaN", b"-nan": b"NaN"}


def loads(content: bytes) -> Any:
    """Return the parsed reply, with such words as floats. Raises ValueError or RecursionError, as ``json`` does."""
    try:
        return json.loads(content)
    except ValueError:
        return json.loads(_TEXT_OR_FLOAT.sub(lambda match: _SPELLED.get(match[0], match[0]), content))
