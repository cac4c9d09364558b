"""Remove each safeguard of the table from a copy of the checkout, and show that its quick test fails."""

import argparse
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.proof.safeguards.table import ROOT, removals
from tests.proof.safeguards.tree import Tree
from tests.proof.safeguards.trying import try_removals


def main() -> int:
    known = {removal.name: removal for removal in removals()}
    parser = argparse.ArgumentParser(prog="python -m tests.proof.safeguards", description=__doc__)
    parser.add_argument("names", metavar="NAME", nargs="*", help="an entry of removals.toml; by default all")
    names = parser.parse_args().names or list(known)
    if unknown := [name for name in names if name not in known]:
        parser.error(f"removals.toml has no entry {', '.join(unknown)}. It has {', '.join(known)}")
    with TemporaryDirectory(prefix="safeguards-") as folder:
        tree = Tree.copied(ROOT, Path(folder) / "tree")
        return 0 if try_removals(tree, [known[name] for name in names]) else 1


if __name__ == "__main__":
    sys.exit(main())
