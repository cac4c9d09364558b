"""The commands of a simulated node: those that this product, testinfra and curious people use.

A command is a function with the decorator ``command`` in any file here. They may import only ``sim``.
"""

from importlib import import_module
from pkgutil import iter_modules

from pytest_pveha.sim.servers.commands.registry import COMMANDS as COMMANDS

for _file in iter_modules(__path__):
    import_module(f"{__name__}.{_file.name}")
