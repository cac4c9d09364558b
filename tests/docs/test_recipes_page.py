"""The recipes work as printed, and fail on a site that doesn't keep them."""

import re

import pytest

from tests.support import whole_run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("file_in_process")]

PAGE = (whole_run.ROOT / "docs" / "how-to" / "recipes.md").read_text(encoding="utf-8")
FILES = dict(re.findall(r"[Ss]ave this as `(\S+)`.*?```\w+\n(.*?)```", PAGE, re.DOTALL))


def played(file, inventory=FILES["shop.yml"], tests=None):
    """Return the verdicts of the file's tests by their names."""
    with whole_run.place() as here:
        (here.folder / "shop.yml").write_text(inventory)
        (here.folder / file).write_text(tests or FILES[file])
        outcome = whole_run.outcome_of(here.type("run", "shop.yml", file, "-m", "readiness or destructive"), here)
    verdicts = {}
    for test in outcome.verdict["tests"]:
        if test["id"].startswith(file):
            verdicts.setdefault(re.search(r"::(\w+)", test["id"])[1], set()).add(test["verdict"])
    return verdicts


@pytest.mark.parametrize("file", ["test_reads.py", "test_breaks.py"])
def test_each_recipe_passes(file):
    assert played(file) == {name: {"accepted"} for name in re.findall(r"def (\w+)", FILES[file])}


def test_recipes_fail_where_they_should():
    together = FILES["shop.yml"].replace("preferred_node: pve2", "preferred_node: pve1")
    verdicts = played("test_reads.py", together, FILES["test_reads.py"].replace("< DAY", "< 60"))
    assert {name for name, words in verdicts.items() if words != {"accepted"}} == {"test_apart", "test_backup"}


def test_the_readmes_tests_that_only_read_pass():
    readme = (whole_run.ROOT / "README.md").read_text(encoding="utf-8")
    reading = re.search(r"```python\n(.*?)@pytest.mark.destructive", readme, re.DOTALL)[1]
    assert played("test_my_site.py", tests=reading) == {"test_node": {"accepted"}, "test_shop": {"accepted"}}
