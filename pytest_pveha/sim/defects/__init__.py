"""Planted defects: the ways a site can be wrong that a suite claims to catch.

Each is one function with ``@defect`` in a module of this package, and is found there. It says which test must catch it,
with which verdict and for which cause: that is how the tool proves that it can fail. Users write their own in a file.
They may import only ``sim``.
"""

from collections.abc import Iterable
from importlib import import_module
from pathlib import Path
from pkgutil import iter_modules
from typing import Any

from pytest_pveha.sim.defects.definition import Defect, defect, defects_in
from pytest_pveha.sim.defects.site import Site
from pytest_pveha.sim.hook_points import DefectError, place_of

__all__ = ["DEFECTS", "Defect", "Site", "defect", "plant"]


def _shipped() -> dict[str, Defect]:
    """The defects of every module of this package."""
    modules = [import_module(f"{__name__}.{module.name}") for module in iter_modules(__path__)]
    return {name: defect for module in modules for name, defect in defects_in(vars(module)).items()}


DEFECTS: dict[str, Defect] = _shipped()


def plant(names: Iterable[str], site: Site) -> list[Defect]:
    """Plant these defects, and those that the Python files among them define, before the site begins. Return them.

    Raises:
        DefectError: a name is unknown, a file cannot be used, or a defect fails.
    """
    chosen = _chosen(names)
    points = site.world.points
    for planted in chosen:
        points.defect = planted.name
        try:
            planted.plant(site)
        except Exception as error:
            raise DefectError(place_of(error)) from error
        finally:
            points.defect = ""
    return chosen


def _chosen(names: Iterable[str]) -> list[Defect]:
    wanted = list(names)
    files = [name for name in wanted if name.endswith(".py")]
    if unknown := sorted(set(wanted) - set(files) - DEFECTS.keys()):
        raise DefectError(f"unknown defect {', '.join(unknown)}; known: {', '.join(DEFECTS)}")
    # in one order, whatever the inventory's: the same defects play the same history
    shipped = [defect for name, defect in DEFECTS.items() if name in wanted]
    return shipped + [defect for file in files for defect in _of_file(Path(file))]


def _of_file(path: Path) -> list[Defect]:
    """The defects that a user's file defines."""
    namespace: dict[str, Any] = {"__name__": path.stem, "__file__": str(path)}
    try:
        exec(compile(path.read_bytes(), str(path), "exec"), namespace)
    except OSError as error:
        raise DefectError(f"{path}: cannot be read ({error.strerror})") from error
    except SyntaxError as error:
        raise DefectError(f"{path}:{error.lineno}: {error.msg}") from error
    except Exception as error:
        raise DefectError(place_of(error)) from error
    defects = list(defects_in(namespace).values())
    if not defects:
        raise DefectError(f"{path}: defines no defect; it needs a function with @defect")
    return defects
