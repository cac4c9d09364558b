"""The list of repairs for a terminal, as ``pveha check`` and plans print it."""

from collections.abc import Sequence

from pytest_pveha.results.report.wrapping import wrapped
from pytest_pveha.terms.repairs import Repair


def repair_lines(repairs: Sequence[Repair], width: int | None, *, rejects: bool = False) -> list[str]:
    """Return the numbered entries and an empty line; nothing without repairs. Commands stay whole at any width.

    Args:
        rejects: the run would reject the cluster as it is.
    """
    if not repairs:
        return []
    lines = ["As it is, the cluster will be REJECTED."] if rejects else []
    lines.append("Repairs, in this order. We never run their commands:")
    for number, repair in enumerate(repairs, start=1):
        text = f"{number:>2}. {repair.step.text}"
        lines += wrapped(text, width, indent=4) if width else [text]
        lines += [f"      {command}" for command in repair.commands]
    return [*lines, ""]
