"""Read annotations as text. Evaluating one may load a lazy import, or need a name that only a type checker has."""

import inspect
from annotationlib import Format, get_annotations
from collections.abc import Callable


def signature(function: Callable[..., object]) -> inspect.Signature:
    """Return the signature with its annotations as text."""
    return inspect.signature(function, annotation_format=Format.STRING)


def annotations_of(holder: Callable[..., object]) -> dict[str, str]:
    """Return the annotations of a function or a class as its source has them."""
    return get_annotations(holder, format=Format.STRING)


def return_annotation(function: Callable[..., object]) -> str:
    """Return the text behind the function's ``->``; empty if it has none."""
    return annotations_of(function).get("return", "")
