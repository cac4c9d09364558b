"""The drivers of BMCs and PDUs: each file has the inventory model of its driver, and registers it.

A driver for another power device is one new file here. It may import ``inventory``, ``handles`` and ``handles.wire``.
"""

from importlib import import_module
from pkgutil import iter_modules

for _file in iter_modules(__path__):
    import_module(f"{__name__}.{_file.name}")
