"""Measures of a site's own: where a claim's measure comes from, and whether it is installed here."""

from collections.abc import Iterable

from pytest_pveha.base.extensions import usable
from pytest_pveha.judge.registry import MEASURES, MODULES
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import ClaimLine


def origin(measure: str) -> dict[str, str]:
    """Return where a site's own measure is defined, for its claim in the journal; nothing for a built-in one.

    That is its installed package if it has one, and else its module.
    """
    # an unknown measure counts as ours
    module = MODULES.get(measure, __name__)
    top_level = module.partition(".")[0]
    is_ours = top_level == __name__.partition(".")[0]
    if is_ours:
        return {}
    package = usable().get(top_level)
    return {"package": package} if package else {"module": module}


def lacking(lines: Iterable[Line]) -> str:
    """Return which measures of this journal are missing here or have another version, and what to do; else empty.

    Only compares names. A journal may come from anybody, so nothing that it names is imported.
    """
    sources = {(claim.measure, claim.package, claim.module) for _, claim in of_kind(lines, ClaimLine)}
    return "; ".join(filter(None, (_lacks(*source) for source in sorted(sources))))


def _lacks(measure: str, package: str, module: str) -> str:
    """Return why the measure of a claim isn't available here in the claim's version; empty if it is."""
    installed = origin(measure).get("package", "")
    if measure in MEASURES and package in ("", installed):
        return ""
    if package:
        instead = f"{installed} is installed" if installed else "it isn't installed"
        return f"the measure {measure!r} comes from the package {package!r}, but {instead}: install that version"
    if module:
        return (
            f"the measure {measure!r} comes from the module {module!r}, which only pytest loads: install it as a "
            "package, as contributing/plugins.md describes"
        )
    return f"the measure {measure!r} is unknown here: install the package that defines it"
