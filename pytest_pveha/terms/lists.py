"""Lists for people to read: ``listed`` within a sentence, and ``abridged`` in a table's cell or after a colon."""

from collections.abc import Iterable, Sequence


def listed(names: Sequence[str], most: int = 4, *, conjunction: str = "and") -> str:
    """Return ``a, b and c``, or ``a, b, c, d and 5 more``. A single further name is shown instead of ``1 more``."""
    if len(names) > most + 1:
        names = [*names[:most], f"{len(names) - most} more"]
    if len(names) < 2:
        return "".join(names)
    return f"{', '.join(names[:-1])} {conjunction} {names[-1]}"


def named_ports(ports: Iterable[int], most: int = 12) -> str:
    """Return ``port 22``, or ``ports 22, 443 and 5432``."""
    numbers = [str(port) for port in sorted(ports)]
    return f"{'port' if len(numbers) == 1 else 'ports'} {listed(numbers, most)}"


def abridged(texts: Iterable[str], most: int, *, clauses: bool = False) -> str:
    """Return ``a, b, c``, or ``a, b, c and 5 more``. With ``clauses``: ``a; b; c; and 5 more``."""
    texts = list(texts)
    separator = "; " if clauses else ", "
    shown = separator.join(texts[:most])
    if len(texts) <= most:
        return shown
    if clauses:
        shown += ";"
    return f"{shown} and {len(texts) - most} more"


def or_nobody(names: Iterable[str]) -> str:
    """Return all names in sorted order, or ``nobody``."""
    return ", ".join(sorted(names)) or "nobody"


def in_order(names: Iterable[str]) -> str:
    """Return all names, sorted, with commas between them."""
    return ", ".join(sorted(names))
