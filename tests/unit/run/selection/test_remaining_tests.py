"""A run is continued with the tests that it has left."""

import json
from pathlib import Path

import pytest

from pytest_pveha.run.selection import remaining_tests
from pytest_pveha.terms.verdicts import UNCOUNTED, WORST_FIRST


def test_every_test_that_counts_and_is_not_accepted_is_left(tmp_path: Path) -> None:
    tests = [{"id": word, "verdict": word} for word in (*WORST_FIRST, *UNCOUNTED)]
    (tmp_path / "verdict.json").write_text(json.dumps({"site": "a", "tests": tests}))
    assert remaining_tests.left_by(tmp_path, "a") == {"dirty", "rejected", "invalid", "inconclusive", "not proven"}


@pytest.mark.parametrize("content", [None, "", "[]", '{"site": "a"}', '{"site": "b", "tests": []}'])
def test_only_a_run_of_the_same_site_can_be_continued(tmp_path: Path, content: str | None) -> None:
    if content is not None:
        (tmp_path / "verdict.json").write_text(content)
    with pytest.raises(pytest.UsageError):
        remaining_tests.left_by(tmp_path, "a")


@pytest.mark.parametrize("earlier", [[], ["--pveha-continue=old"], ["--pveha-continue", "old"]])
def test_the_command_keeps_what_was_typed(monkeypatch: pytest.MonkeyPatch, earlier: list[str]) -> None:
    monkeypatch.delenv(remaining_tests.TYPED, raising=False)
    assert remaining_tests.command([*earlier, "-k", "a or b"], Path("new")) == "pytest -k 'a or b' --pveha-continue=new"
    monkeypatch.setenv(remaining_tests.TYPED, " ".join(["pveha run 'my site.yml'", *earlier]))
    assert remaining_tests.command(["-c", "/dev/null"], Path("new")) == "pveha run 'my site.yml' --pveha-continue=new"
