"""The seeds that every proof plays. ``kept_seeds.txt`` has a line for each: ``SEED | DESCRIPTION``."""

from pathlib import Path

FILE = Path(__file__).with_suffix(".txt")


def read() -> dict[int, str]:
    """Return each seed with its description."""
    rows = (line.partition(" | ") for line in FILE.read_text(encoding="utf-8").splitlines() if line.strip())
    return {int(seed): description for seed, _, description in rows}


def keep(seed: int, description: str) -> None:
    """Append the seed, unless it is there."""
    if seed not in read():
        last_line = FILE.read_text(encoding="utf-8").rpartition("\n")[2]
        line_break = "\n" if last_line else ""
        with FILE.open("a", encoding="utf-8") as file:
            file.write(f"{line_break}{seed} | {description}\n")
