"""Offer the events of ``suites/nodes`` as fixtures to the tests in every folder.

pytest would show a fixture in a test file only to the tests of that file.
"""

from importlib.util import module_from_spec, spec_from_file_location

import pytest

from pytest_pveha.run.selection.suite_files import SUITES


def _load_event(name: str) -> object:
    """Return the fixture ``name`` from ``suites/nodes/test_NAME.py``.

    The file is loaded by its path, because a site's own folder may also be called ``suites``. It stays out of
    ``sys.modules``, so pytest collects it as usual.
    """
    path = SUITES / "nodes" / f"test_{name}.py"
    spec = spec_from_file_location(f"{__name__}.{name}", path)
    assert spec is not None
    assert spec.loader is not None
    module = module_from_spec(spec)
    try:
        spec.loader.exec_module(module)
        return getattr(module, name)
    except Exception as error:  # users edit this file in a clone
        raise pytest.UsageError(
            f"the fixture {name} can't be loaded from {path}: {error}. Correct or restore that file"
        ) from None


clean_reboot = _load_event("clean_reboot")
power_loss = _load_event("power_loss")
