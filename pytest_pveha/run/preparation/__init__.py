"""Set the site up for a run's faults: create its test guests, and keep production off the node under test.

Start with ``stage.py``. The other files are its collaborators.
"""

from pytest_pveha.run.preparation.stage import Stage

__all__ = ["Stage"]
