"""A site's own test needs no import or mark, and another project's tests are never collected."""

from pathlib import Path

import pytest

from pytest_pveha.hooks.selection_notices import files_left_out
from pytest_pveha.run.selection.suite_files import SUITES, default_paths

USES_NODE = "def test_it(node): ..."
THEIR_FIXTURE = "import pytest\n@pytest.fixture\ndef node(): ...\n"
BUILT_ON_OURS = "import pytest\n@pytest.fixture\ndef shop(guests): ...\n"


@pytest.mark.parametrize(
    ("source", "conftest", "is_collected"),
    [
        (USES_NODE, None, True),
        (USES_NODE, "", True),
        (USES_NODE, BUILT_ON_OURS, True),
        ("class TestIt:\n    def test_it(self, guests): ...", None, True),
        ("@pytest.mark.parametrize('port', [22])\ndef test_it(port, node): ...", None, True),
        (BUILT_ON_OURS + "def test_it(shop): ...", None, True),
        ("def test_it(shop): ...", BUILT_ON_OURS, True),
        ("import pytest_pveha\ndef test_it(): ...", THEIR_FIXTURE, True),
        ("def test_it(tmp_path): ...", None, False),
        (THEIR_FIXTURE + USES_NODE, None, False),
        (USES_NODE, THEIR_FIXTURE, False),
        (USES_NODE, "import pytest_pveha\n" + THEIR_FIXTURE, False),
        (USES_NODE, "pytest_plugins = ['theirs']", False),
        ("@pytest.fixture(name='node')\ndef make(): ...\n" + USES_NODE, None, False),
        ("from theirs import node\n" + USES_NODE, None, False),
        ("from theirs import *\n" + USES_NODE, None, False),
        ("@pytest.mark.parametrize('node, edge', [])\n" + USES_NODE, None, False),
        ("@patch('subprocess.run')\ndef test_it(run): ...", None, False),
        ("def helper(node): ...\ndef test_it(run=1): ...", None, False),
        ("print 'old'\n" + USES_NODE, None, False),
    ],
)
def test_a_file_is_collected_if_it_is_for_us(tmp_path: Path, source, conftest, is_collected) -> None:
    file = tmp_path / "tests" / "test_it.py"
    file.parent.mkdir()
    file.write_text(source)
    if conftest is not None:
        (tmp_path / "conftest.py").write_text(conftest)
    assert default_paths(tmp_path) == ([str(SUITES), str(file)] if is_collected else [str(SUITES)])


def test_each_reason_to_leave_files_out_has_one_line(tmp_path: Path) -> None:
    files = [tmp_path / "test_a.py", tmp_path / "test_b.py", tmp_path / "sites" / "test_c.py"]
    (tmp_path / "sites").mkdir()
    for file in files:
        file.touch()
    foreign, elsewhere = files_left_out(files, tmp_path)
    assert "test_a.py and test_b.py" in foreign
    assert "sites/test_c.py" in elsewhere


@pytest.mark.parametrize(
    ("name", "head", "is_collected"),
    [("test_it.py", "", True), ("tests/test_it.py", "", False), ("test_it.py", "testinfra_hosts = ['web']\n", False)],
)
def test_host_alone_counts_only_beside_the_inventory(tmp_path: Path, name, head, is_collected) -> None:
    (tmp_path / "tests").mkdir()
    (tmp_path / name).write_text(f"{head}def test_it(host): ...")
    assert (str(tmp_path / name) in default_paths(tmp_path)) is is_collected
