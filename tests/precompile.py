"""Fill pytest's cache of compiled test files. Otherwise each worker of the first `make test` compiles all of them.

The Makefile runs this beside pip, which leaves a CPU idle. pytest has no public way to compile without importing.
"""

from pathlib import Path
from types import SimpleNamespace

from _pytest.assertion import rewrite


def precompile(test_file):
    folder = rewrite.get_cache_dir(test_file)
    folder.mkdir(parents=True, exist_ok=True)
    cached = folder / f"{test_file.stem}{rewrite.PYC_TAIL}"
    if not cached.exists():
        source_hash, code = rewrite._rewrite_test(test_file, None)
        rewrite._write_pyc(SimpleNamespace(trace=print), code, source_hash, cached)


if __name__ == "__main__":
    for path in Path(__file__).resolve().parent.rglob("test_*.py"):
        precompile(path)
