"""Read the signatures of users' functions. Their annotations may name things that exist only for a type checker."""

from __future__ import annotations

import inspect
from annotationlib import Format
from collections.abc import Callable


def signature(function: Callable[..., object]) -> inspect.Signature:
    """Return the signature with its annotations as text."""
    return inspect.signature(function, annotation_format=Format.STRING)
