"""The names of pages, and of the places in them. A run's report and a record use the same ones, and so can link."""

import re
import zlib
from typing import Final

from pytest_pveha.terms.pytest_ids import PACKAGE, plain, without_file

REPORT: Final = "report.html"
RECORD_PAGE: Final = "acceptance.html"
RECORD_PDF: Final = "acceptance.pdf"
INDEX: Final = "index.html"
"""In the reports folder it has all clusters, and in a cluster's folder its records and runs."""

_ID: Final = re.compile(r' id="([^"]+)"')


def of_test(test: str) -> str:
    """Return the place of a test or step. It is the same in a clone and in an installation."""
    same = plain(test).removeprefix(PACKAGE)
    return f"{_place('test', without_file(same).removeprefix('test_'))}-{zlib.crc32(ascii(same).encode()):08x}"


def of_guest(sid: str) -> str:
    return _place("guest", sid)


def of_node(node: str) -> str:
    return _place("node", node)


def of_warning(code: str) -> str:
    return _place("warning", code)


def found_in(page: str) -> frozenset[str]:
    """Return the places that a page has."""
    return frozenset(_ID.findall(page))


def _place(kind: str, name: str) -> str:
    return f"{kind}-{re.sub('[^A-Za-z0-9_.]+', '-', name).strip('-')}"
