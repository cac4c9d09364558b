"""The records of a run, without what differs between two runs of one seed."""

import json
import re
from pathlib import Path

_BY_CHANCE = (
    (r"/tmp/pv-\w+", "PLACE"),
    (r"\d{8}T\d{6}Z", "FOLDER"),
    (r"(127\.0\.0\.\d+(?::|\", )|\"port\": |\"with_pages\": \[|port |\"-p\", \")\d{5}\b", r"\1PORT"),
)


def history(journal: Path, truth: list[dict]) -> list[str]:
    """Return the lines of journal and truth without hash chain, run id, paths and port numbers."""
    opening, *lines = map(json.loads, journal.read_text().splitlines())
    masked = []
    for line in (*lines, *truth):
        text = json.dumps({key: value for key, value in line.items() if key not in ("prev", "sum")})
        for pattern, mask in ((opening["data"]["run"], "RUN"), *_BY_CHANCE):
            text = re.sub(pattern, mask, text)
        masked.append(text)
    return masked
