"""A list of signers counts only if it isn't part of what an auditor is handed."""

from pathlib import Path

import pytest

from pytest_pveha.logbook.evidence.handed_over import came_with

RUN = Path("archive/office/run")
RECORD = Path("archive/office/acceptance/record")


def touched(path: Path) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()
    return path


@pytest.fixture(autouse=True)
def archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for folder, result in ((RUN, "journal.jsonl"), (RECORD, "acceptance.json")):
        for name in (result, "MANIFEST", "allowed_signers"):
            touched(folder / name)
    Path("archive/latest").symlink_to("office/run")


@pytest.mark.parametrize("folder", [RUN, RECORD, Path("archive/latest")])
@pytest.mark.parametrize("place", [RUN, RECORD, RECORD.parent, RUN.parent, Path("archive"), Path("archive/keys")])
def test_the_whole_folder_of_reports_comes_with_it(folder: Path, place: Path) -> None:
    assert came_with(folder, touched(place / "key.pub"))
    assert not came_with(folder, touched(Path("key.pub")))


def test_a_sites_folder_or_a_run_may_lie_beside_the_readers_key() -> None:
    key = touched(Path("key.pub"))
    site = Path("archive/office").rename("office")
    assert not came_with(site / "acceptance/record", key)
    assert came_with(site / "run", touched(site / "key.pub"))
    assert not came_with((site / "run").rename("run"), key)


def test_a_way_out_of_the_folder_is_no_link(monkeypatch: pytest.MonkeyPatch) -> None:
    touched(Path("key.pub"))
    monkeypatch.chdir(RUN)
    assert not came_with(Path(), Path("../../../key.pub"))
    assert came_with(Path(), Path("allowed_signers"))


def test_no_link_makes_it_the_readers_own() -> None:
    outside = touched(Path("keys/key.pub")).absolute()
    Path("inward").symlink_to(touched(Path("archive/key.pub")))
    Path("hard").hardlink_to(RUN / "allowed_signers")
    Path("archive/outward").symlink_to(outside.parent)
    Path("through").symlink_to("archive/outward/key.pub")
    Path("own").symlink_to(outside)
    names = ["inward", "hard", "archive/outward/key.pub", "through", "own"]
    assert [name for name in names if not came_with(RUN, Path(name))] == ["own"]
