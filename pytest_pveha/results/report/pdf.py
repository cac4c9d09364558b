"""report.pdf: the page as a document, by WeasyPrint, which is an optional dependency."""

from collections.abc import Mapping
from importlib import import_module
from pathlib import Path
from typing import Any

from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.terms.packages import extra_advice

_BASE = "file:///report/"
"""The address of the page's folder. Nothing is read from there."""


def require() -> Any:
    """Return WeasyPrint.

    Raises:
        UsageError: it isn't installed, or a library that it needs isn't.
    """
    try:
        return import_module("weasyprint")
    except ImportError:
        raise UsageError(f"--pdf needs WeasyPrint. {extra_advice('pdf')}") from None
    except (OSError, DeprecationWarning) as error:  # it warns of a missing harfbuzz-subset, which -W error raises
        raise UsageError(
            f"--pdf: WeasyPrint lacks a library of the system ({error}); on Debian type: apt-get install "
            "libpango-1.0-0 libpangoft2-1.0-0 libharfbuzz-subset0"
        ) from None


def pdf(files: Mapping[str, bytes]) -> bytes:
    """Return report.html as a PDF. It may use the other files, and nothing else: no network, no other folder.

    Raises:
        EvidenceError: WeasyPrint can't lay out this page.
    """
    weasyprint = require()
    urls = import_module("weasyprint.urls")

    def fetch(self: object, url: str, headers: object = None) -> Any:
        del self, headers
        name = url.removeprefix(_BASE)
        if name not in files:
            raise ValueError("is no file of the report")
        return urls.URLFetcherResponse(url, files[name], {"Content-Type": "text/css"})

    fetcher = type("Fetcher", (urls.URLFetcher,), {"fetch": fetch})()
    page = weasyprint.HTML(string=files["report.html"].decode(), base_url=_BASE, url_fetcher=fetcher)
    extra = weasyprint.CSS(string=Path(__file__).with_name("templates").joinpath("pdf.css").read_text(encoding="utf-8"))
    try:
        document: bytes = page.write_pdf(stylesheets=[extra])
    except Exception as error:  # it has assertions of its own, which some pages break
        raise EvidenceError(
            f"WeasyPrint {weasyprint.__version__} cannot lay out this report ({type(error).__name__}: {error}); leave "
            "out --pdf, and print report.html from a browser"
        ) from error
    return document
