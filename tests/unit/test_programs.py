"""The programs for nodes and guests are valid in their languages. ruff and mypy check those in Python."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from pytest_pveha.handles import programs
from pytest_pveha.handles.wire.pvesh import PveshShell

CHECKS = {".sh": ("sh", "-n"), ".pl": ("perl", "-c")}
FILES = sorted(path for path in Path(programs.__file__).parent.iterdir() if path.is_file() and path.suffix != ".py")
TEXTS = {
    **{path.name: programs.text(path.name) for path in FILES},
    "writer in ledger.sh": re.findall(r"(?s)<<'END'\n(.*?)\nEND\n", programs.text("ledger.sh"))[0],
    "as it is sent: preloaded_pvesh.pl": shlex.split(PveshShell.program[2])[2],
}

RADOS = """
class Rados:
    def __init__(self, **options): pass
    def connect(self): pass
    def open_ioctx(self, pool): return pool
"""
RBD = """
import contextlib, os, types
RBD_FEATURE_LAYERING = 1
class RBD:
    def create(self, pool, name, size, **options): open(f"{pool}/{name}", "x").close()
    def remove(self, pool, name): os.unlink(f"{pool}/{name}")
def Image(pool, name): return contextlib.nullcontext(types.SimpleNamespace(write=lambda data, offset: None))
"""


@pytest.mark.parametrize("name", TEXTS)
def test_its_syntax_is_right(name: str, tmp_path: Path) -> None:
    check = CHECKS[Path(name).suffix]
    if shutil.which(check[0]) is None:
        pytest.skip(f"install {check[0]}")
    (tmp_path / "PVE").mkdir()
    (tmp_path / "PVE" / "API2.pm").write_text("1;\n")
    env = {**os.environ, "PERL5LIB": str(tmp_path)}
    done = subprocess.run(check, input=TEXTS[name], env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


@pytest.mark.slow
def test_the_load_logs_its_writes_and_removes_its_image_without_a_lease(tmp_path: Path) -> None:
    (tmp_path / "rados.py").write_text(RADOS)
    (tmp_path / "rbd.py").write_text(RBD)
    (lease := tmp_path / "kept.lease").touch()
    job = {"pool": str(tmp_path), "image": "scratch", "kept": str(tmp_path / "kept"), "skip": 0}
    job |= {"size": 1 << 23, "block": 4096, "rate": 20, "depth": 2, "seconds": 30, "lease": 30}

    def call(verb: str) -> str:
        words = [sys.executable, "-", verb, json.dumps(job)]
        text = programs.text("ceph_load.py")
        return subprocess.run(words, input=text, cwd=tmp_path, capture_output=True, text=True, check=True).stdout

    call("start")
    until = time.monotonic() + 25
    while not (lines := json.loads(call("read"))["lines"]) and time.monotonic() < until:
        time.sleep(1)
    assert sum(count for _, count in lines[0]["took"]) > 0
    assert (tmp_path / "scratch").exists()
    lease.unlink()
    while (tmp_path / "scratch").exists() and time.monotonic() < until:
        time.sleep(0.1)
    assert not (tmp_path / "scratch").exists()
