"""Fail unless the approved plan covers today's: python jenkins/same_plan.py APPROVED TODAY."""

import sys
from pathlib import Path

from pytest_pveha.run.approval import not_covered
from pytest_pveha.run.plan import parse

approved, today = (parse(Path(name).read_bytes(), name) for name in sys.argv[1:])
if refused := next(not_covered(approved, today.inventory_sha256, today.tests), None):
    sys.exit(f"Nothing was broken: {refused}")
