"""Writes the files of a record into a new folder beside the site's runs."""

from __future__ import annotations

import hashlib
import json
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from pytest_pveha.acceptance.document import BEFORE_YOU_SIGN, SIMULATED, document
from pytest_pveha.acceptance.pdf import pdf
from pytest_pveha.record.evidence.manifest import MANIFEST, RECORD, RECORDS, SOURCES, digest
from pytest_pveha.results.report.html import STYLE, style, templates
from pytest_pveha.whole_files import write_whole

PAGE: Final = "acceptance.html"
PDF: Final = "acceptance.pdf"


@contextmanager
def written(site: Path, record: Mapping[str, Any]) -> Iterator[Path]:
    """Yield the new folder with its files, to be sealed. An error removes it, so that nobody prints half a record."""
    files = _files(site, record)
    (site / RECORDS).mkdir(mode=0o700, exist_ok=True)
    stamp = f"{datetime.fromisoformat(record['at']):%Y%m%dT%H%M%SZ}"
    taken = len(list((site / RECORDS).glob(f"{stamp}*")))
    folder = site / RECORDS / (f"{stamp}-{taken + 1}" if taken else stamp)
    folder.mkdir(mode=0o700)
    try:
        for name, content in files.items():
            write_whole(folder / name, content, 0o600)
        yield folder
    except BaseException:
        shutil.rmtree(folder, ignore_errors=True)
        raise


def _files(site: Path, record: Mapping[str, Any]) -> dict[str, bytes]:
    content = (json.dumps(record, indent=2, ensure_ascii=False) + "\n").encode("utf-8", "replace")
    footer = f"SHA-256 of {RECORD}: {hashlib.sha256(content).hexdigest()}"  # ties the paper to the sealed folder
    template = templates().get_template("acceptance.html.j2")
    whole = document(record, grouped=False)
    page = template.render(
        page=whole, first=whole.summary, notes_title=BEFORE_YOU_SIGN, footer=footer, simulated=SIMULATED
    )
    sources = sorted({row["folder"] for row in (*record["runs"], *record["incidents"])})
    sums = "".join(f"{digest(site / name / MANIFEST)}  ../../{name}/{MANIFEST}\n" for name in sources)
    return {
        RECORD: content,
        PAGE: page.encode("utf-8", "replace"),
        STYLE: (style() + templates().get_template("acceptance.css").render()).encode(),
        PDF: pdf(document(record, grouped=True), footer),
        SOURCES: sums.encode("utf-8", "replace"),
    }
