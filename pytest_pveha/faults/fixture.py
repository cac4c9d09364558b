"""The type of the fixture ``faults``. Its stub names all verbs, for type checkers and editors."""

from pytest_pveha.faults.verbs import Faults

__all__ = ["Faults"]
