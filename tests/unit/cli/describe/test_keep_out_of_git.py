"""``git add .`` takes no secret that ``pveha init`` wrote."""

import subprocess
from pathlib import Path

import pytest

from pytest_pveha.cli.describe.files import keep_out_of_git


@pytest.mark.parametrize("name", ["pve1.api-token", "my [site]*.signing-key", "#1.bmc-password", "fd00::1.api-token"])
def test_git_takes_all_but_the_secret_and_the_users_lines_stay(tmp_path: Path, name: str) -> None:
    (tmp_path / ".gitignore").write_bytes(b"# caf\xe9\n*.log")
    for file in (name, "site.yml", "old.log"):
        (tmp_path / file).touch()
    keep_out_of_git(tmp_path / name)
    keep_out_of_git(tmp_path / name)
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, check=True)
    taken = subprocess.check_output(["git", "ls-files", "--others", "--exclude-standard"], cwd=tmp_path, text=True)
    assert taken.splitlines() == [".gitignore", "site.yml"]
    assert (tmp_path / ".gitignore").read_bytes().splitlines()[:-1] == [b"# caf\xe9", b"*.log"]
