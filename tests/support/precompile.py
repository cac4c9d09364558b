"""Fill pytest's cache of compiled files. Otherwise each worker of the first `make test` compiles all of them.

The Makefile runs this beside pip, which leaves a CPU idle. pytest has no public way to compile without importing.
"""

import gc
from pathlib import Path
from types import SimpleNamespace

from _pytest.assertion import rewrite

ROOT = Path(__file__).resolve().parents[2]


def precompile(source):
    folder = rewrite.get_cache_dir(source)
    folder.mkdir(parents=True, exist_ok=True)
    cached = folder / f"{source.stem}{rewrite.PYC_TAIL}"
    if not cached.exists():
        source_hash, code = rewrite._rewrite_test(source, None)
        rewrite._write_pyc(SimpleNamespace(trace=print), code, source_hash, cached)


if __name__ == "__main__":
    gc.disable()
    for path in ROOT.glob("tests/**/test_*.py"):
        precompile(path)
