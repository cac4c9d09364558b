"""The oracle notices a rejection that pytest's reporters don't show, and a failure in an accepted run."""

import html
import json

import pytest

from tests.oracle import failed_entries, watch
from tests.oracle.violation import Broken

PLACES = {"junit", "html", "line"}


def write_run(folder, verdict, failing, *, entry="gate", **environment):
    """Write a run whose gate has that verdict, with a failure in these places. Return pytest's output."""
    folder.mkdir()
    failure = "<failure/>" if "junit" in failing else ""
    files = {
        "verdict.json": json.dumps({"verdict": verdict, "scope": "all", "tests": [{"id": "gate", "verdict": verdict}]}),
        "environment.json": json.dumps(environment),
        "junit.xml": f'<testsuites><testcase name="{entry}">{failure}</testcase></testsuites>',
        "pytest.html": html.escape(json.dumps({"result": "Failed" if "html" in failing else "Passed"})),
    }
    for name, text in files.items():
        (folder / name).write_text(text)
    return f"===== {'1 failed, ' if 'line' in failing else ''}14 passed in 70.10s (0:01:10) =====\n"


def broken(folders, exit_code, output):
    return {violation.promise for violation in failed_entries.check(folders, exit_code, output)}


@pytest.mark.parametrize("verdict", ["rejected", "dirty"])
@pytest.mark.parametrize("lacking", [None, *sorted(PLACES)])
def test_a_failed_site_fails_in_each_place(tmp_path, verdict, lacking):
    output = write_run(tmp_path / "run", verdict, PLACES - {lacking})
    assert broken([tmp_path / "run"], 1, output) == ({"green-rejection"} if lacking else set())


@pytest.mark.parametrize("failing", [None, *sorted(PLACES)])
def test_an_accepted_run_fails_nowhere(tmp_path, failing):
    output = write_run(tmp_path / "run", "accepted (simulated)", {failing})
    assert broken([tmp_path / "run"], 0, output) == ({"red-acceptance"} if failing else set())


def test_another_failure_does_not_stand_in_for_the_one_that_rejects(tmp_path):
    output = write_run(tmp_path / "run", "rejected", PLACES, entry="test_other")
    assert broken([tmp_path / "run"], 1, output) == {"green-rejection"}


@pytest.mark.parametrize(("failing", "expected"), [(PLACES, set()), (set(), {"green-rejection"})])
@pytest.mark.parametrize("verdict", ["rejected", "not proven"])
def test_a_record_that_rejects_or_is_incomplete_fails_its_run(tmp_path, verdict, failing, expected):
    output = write_run(tmp_path / "run", "accepted", failing, entry="record")
    (tmp_path / "acceptance.json").write_text(json.dumps({"verdict": verdict, "completeness": {"complete": False}}))
    assert broken([tmp_path / "run", tmp_path], 1, output) == expected


@pytest.mark.parametrize(("failing", "expected"), [({"junit"}, set()), (set(), {"green-rejection"})])
def test_a_run_that_a_heal_has_sealed_needs_only_junit(tmp_path, failing, expected):
    write_run(tmp_path / "run", "rejected", failing, sealed_by="heal")
    assert broken([tmp_path / "run"], 0, "") == expected


def test_each_watched_command_is_asked(tmp_path):
    watching = watch(tmp_path)
    output = write_run(tmp_path / "run", "rejected", set())
    (tmp_path / "run" / "MANIFEST").write_text("")
    with pytest.raises(Broken) as caught:
        watching.check(["run"], 1, output)
    assert "green-rejection" in {violation.promise for violation in caught.value.violations}
