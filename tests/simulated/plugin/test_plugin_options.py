"""Naming the inventory, and every way of naming it wrongly: one line, exit 4, nothing run."""

import os
import re
import shlex
from collections.abc import Callable
from pathlib import Path

import pytest

import pytest_pveha.hooks.activation  # noqa: F401  here, as pytester forgets after each run what that run imported
from tests.simulated.plugin.plugin_kit import CALM, HEAD, INI, SITE

Inside = Callable[..., pytest.RunResult]


@pytest.fixture
def inside(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> Inside:
    """pytest in this very process, in a project with a suite and two sites; nothing here gets as far as a site."""
    for name, text in {"pytest.ini": INI, "a.yml": SITE, "b.yml": SITE.replace("bench", "other")}.items():
        (pytester.path / name).write_text(text)
    (pytester.path / "suites").mkdir()
    (pytester.path / "suites" / "test_it.py").write_text(HEAD + CALM.format("one"))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.delenv("PVEHA_INVENTORY", raising=False)
    monkeypatch.setenv("PVEHA_STATE", str(pytester.path / "state"))
    monkeypatch.setenv("PVEHA_RUNTIME", str(pytester.path / "runtime"))

    def run(*args: str) -> pytest.RunResult:
        return pytester.runpytest_inprocess("-p", "pytest_pveha.plugin", *args)

    return run


SHOW = """
import pytest

@pytest.hookimpl(trylast=True)
def pytest_collection_finish(session):
    hooks = session.config.pluginmanager.get_plugin("pveha-hooks")
    print("INVENTORY", hooks._inventory and hooks._inventory.path)
"""


def used(result: pytest.RunResult) -> Path:
    """The inventory that such a run took."""
    match = re.search(r"^INVENTORY (.*)$", result.stdout.str(), re.MULTILINE)
    assert match, result.stdout.str() + result.stderr.str()
    return Path(match[1])


def refusal(result: pytest.RunResult) -> str:
    """The one line such a run ends with; nothing was collected, run or left."""
    text = result.stdout.str() + "\n" + result.stderr.str()
    assert result.ret == pytest.ExitCode.USAGE_ERROR, text
    assert "Traceback" not in text
    assert "INTERNALERROR" not in text
    assert " passed" not in text
    assert not Path("reports").exists()
    lines = [line for line in text.splitlines() if line.startswith("ERROR:")]
    assert len(lines) == 1, text
    return lines[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("args", "environment", "expected"),
    [
        (["--inventory", "a.yml"], None, "a.yml"),
        (["--inventory=a.yml"], None, "a.yml"),
        (["--pveha-inventory", "a.yml"], None, "a.yml"),
        (["--pveha-inventory=a.yml"], None, "a.yml"),
        ([], "a.yml", "a.yml"),
        (["--inventory", "a.yml"], "b.yml", "a.yml"),
        (["--inventory", "b.yml", "--pveha-inventory", "a.yml"], None, "a.yml"),
        (["--inventory", "b.yml", "--inventory", "a.yml"], None, "a.yml"),
        (["--inventory", "./suites/../a.yml"], None, "a.yml"),
    ],
)
def test_every_way_of_naming_it(
    inside: Inside, monkeypatch: pytest.MonkeyPatch, args: list[str], environment: str | None, expected: str
) -> None:
    """The inventory is found by each option and the environment; the more particular wins."""
    Path("conftest.py").write_text(SHOW)
    if environment:
        monkeypatch.setenv("PVEHA_INVENTORY", environment)
    assert used(inside("--collect-only", *args)).resolve() == Path(expected).resolve()


@pytest.mark.parametrize("form", ["--inventory={}", "--pveha-inventory={}", "--pveha-inventory {}"])
def test_inventory_outside_of_the_project(inside: Inside, tmp_path_factory: pytest.TempPathFactory, form: str) -> None:
    """An inventory that lies elsewhere is used, and the project's settings stay in force."""
    elsewhere = tmp_path_factory.mktemp("elsewhere") / "x.yml"
    elsewhere.write_text(SITE)
    Path("conftest.py").write_text(SHOW)
    # that last form would lose the settings too, were the tests not named
    result = inside("--collect-only", *form.format(elsewhere).split(), "suites")
    assert used(result) == elsewhere


@pytest.mark.slow
def test_a_space_instead_of_an_equals_sign(inside: Inside, tmp_path_factory: pytest.TempPathFactory) -> None:
    """Where the path after --inventory costs pytest its settings, the line says what to type, and that works."""
    elsewhere = tmp_path_factory.mktemp("elsewhere") / "x.yml"
    elsewhere.write_text(SITE)
    line = refusal(inside("--inventory", str(elsewhere), "-m", "destructive", "--collect-only"))
    assert "pytest.ini" in line
    words = shlex.split(line.partition("Type instead: pytest ")[2])
    assert f"--inventory={elsewhere}" in words
    assert words[-3:] == ["-m", "destructive", "--collect-only"]
    Path("conftest.py").write_text(SHOW)
    again = inside(*[word for word in words if word not in ("-p", "pytest_pveha.plugin")])
    assert used(again) == elsewhere


@pytest.mark.slow
@pytest.mark.parametrize("option", ["--pveha-inventory", "--pveha-reports", "--pveha-signing-key", "--pveha-plan-json"])
@pytest.mark.parametrize("there", [True, False])
@pytest.mark.parametrize("outside", [True, False])
def test_options_that_take_a_path(
    inside: Inside, tmp_path_factory: pytest.TempPathFactory, option: str, there: bool, outside: bool
) -> None:
    """A path after a blank works, or the line says to write ``=``; the conftest.py of other tests isn't imported."""
    Path("tests").mkdir()
    Path("tests/conftest.py").write_text("import no_such_module\n")
    path = (tmp_path_factory.mktemp("elsewhere") if outside else Path.cwd()) / "file"
    if there or option == "--pveha-inventory":
        path.write_text(SITE)
    given = () if option == "--pveha-inventory" else ("--inventory=a.yml",)
    words = (*given, "--collect-only", "-q")
    result = inside(*words, option, str(path))
    if outside and path.exists():
        assert f"{option}={path}" in refusal(result)
        result = inside(*words, f"{option}={path}")
    assert collected(result) == ["test_one"]


def test_a_home_folder_after_an_equals_sign(inside: Inside, monkeypatch: pytest.MonkeyPatch) -> None:
    """The shell leaves ``~`` after ``=`` as it is, and it means the home folder all the same."""
    monkeypatch.setenv("HOME", str(Path.cwd()))
    assert collected(inside("--inventory=~/a.yml", "--collect-only", "-q")) == ["test_one"]


@pytest.mark.parametrize(
    ("failed", "more", "warns"),
    [("", (), True), ("", ("--lfnf", "none"), False), ("test_one", (), False), ("test_gone", ("--lfnf", "none"), True)],
)
def test_last_failed_warns_if_it_selects_all(inside: Inside, failed: str, more: tuple[str, ...], warns: bool) -> None:
    cache = Path(".pytest_cache/v/cache")
    cache.mkdir(parents=True)
    (cache / "lastfailed").write_text(f'{{"suites/test_it.py::{failed}": true}}' if failed else "{}")
    assert ("warning: --lf" in inside("--inventory=a.yml", "--collect-only", "--lf", *more).stdout.str()) == warns


def test_a_folder_without_suites(inside: Inside, tmp_path: Path) -> None:
    """Where there are no tests, the last lines say which command runs the suites."""
    folder = tmp_path / "notes"
    folder.mkdir()
    (folder / "my-site.yml").write_text(SITE)
    os.chdir(folder)
    result = inside("--pveha-inventory=my-site.yml", "-m", "destructive")
    assert result.ret == pytest.ExitCode.NO_TESTS_COLLECTED
    result.stdout.fnmatch_lines(
        [f"There are no tests in {folder}. To run the suites, type:", "  pytest --pveha-inventory=my-site.yml * -m *"]
    )


def test_a_folder_without_suites_and_another_inventory(inside: Inside, tmp_path: Path) -> None:
    """The inventory of another plugin is no reason to speak of our suites."""
    (tmp_path / "notes").mkdir()
    (tmp_path / "notes" / "hosts.yml").write_text("all: {hosts: {a: {}}}\n")
    os.chdir(tmp_path / "notes")
    assert "To run the suites" not in inside("--inventory=hosts.yml").stdout.str()


WAIVER = """
waivers:
  - test: suites/test_it.py::{}
    reason: r
    owner: o
    expires: {}
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "closest"),
    [("test_ome", "test_one"), ("test_node[pve9]", "test_node[pve3]"), ("test_node[pve2]", ""), ("test_one", "")],
)
def test_a_waiver_that_names_no_test(inside: Inside, name: str, closest: str) -> None:
    """An active waiver that names no test, in any scope, stops the run and the plan, and the closest id is named."""
    Path("suites/test_it.py").write_text(
        HEAD + CALM.format("one") + '\n\n@pytest.mark.destructive\ndef test_node(node, run):\n    """A node each."""\n'
    )
    Path("w.yml").write_text(SITE + WAIVER.format(name, "2999-01-01"))
    result = inside("--inventory=w.yml", "--pveha-plan", "--pveha-no-connect")
    if closest:
        line = refusal(result)
        assert re.search(r"w\.yml:\d+: waivers\[0\]\.test: no test has the id", line)
        assert line.endswith(f"the closest is suites/test_it.py::{closest}")
    else:
        assert "would break something" in result.stdout.str()


def test_an_expired_waiver_only_warns(inside: Inside) -> None:
    """Its test runs again, whether there is one or not."""
    Path("w.yml").write_text(SITE + WAIVER.format("test_gone", "2020-01-01"))
    result = inside("--inventory=w.yml", "--pveha-plan", "--pveha-no-connect")
    result.stdout.fnmatch_lines(["*warning: the waiver for suites/test_it.py::test_gone expired on 2020-01-01*"])


def test_reports_that_lie_elsewhere(inside: Inside, tmp_path_factory: pytest.TempPathFactory) -> None:
    """The folder of reports costs pytest its settings, too, as soon as it is there: from the second run on."""
    elsewhere = tmp_path_factory.mktemp("reports")
    line = refusal(inside("--inventory=a.yml", "--pveha-reports", str(elsewhere), "--pveha-real-only"))
    assert f"--pveha-reports={elsewhere} --pveha-real-only" in line


def test_settings_in_pyproject_are_missed_too(inside: Inside, tmp_path_factory: pytest.TempPathFactory) -> None:
    """The same where the settings lie in pyproject.toml, and from a folder below it."""
    elsewhere = tmp_path_factory.mktemp("elsewhere") / "x.yml"
    elsewhere.write_text(SITE)
    Path("pytest.ini").unlink()
    Path("pyproject.toml").write_text('[tool.pytest.ini_options]\npveha = "true"\n')
    assert "pyproject.toml" in refusal(inside("--inventory", str(elsewhere)))


@pytest.mark.parametrize(
    ("args", "said"),
    [
        ([], "--inventory inventories/sim-3node.yml"),
        (["--inventory", "no.yml"], "no.yml: there is no such file"),
        (["--inventory", "suites"], "suites"),
        (["--inventory", "broken.yml"], "broken.yml:3"),
        (["--inventory", "typo.yml"], "typo.yml:"),
        (["--inventory", "defect.yml"], "never-fence"),
        (["--inventory", "a.yml", "--pveha-real-only"], "--pveha-real-only refuses"),
    ],
)
def test_wrong_inventories(inside: Inside, args: list[str], said: str) -> None:
    """No, or no usable, inventory: one line that says what and where."""
    Path("broken.yml").write_text("site: {name: x}\ncluster: [\n")
    Path("typo.yml").write_text(SITE.replace("objectives:", "objektives:"))
    Path("defect.yml").write_text(SITE.replace("seed: 1", "seed: 1, defects: [never-fence]"))
    assert said in refusal(inside(*args))


def test_unknown_scope(inside: Inside) -> None:
    """A scope that there is not is told with those that there are."""
    result = inside("--inventory", "a.yml", "--pveha-scope", "most")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["*--pveha-scope*one-per-role*all*"])


REFUSED = """
def pytest_addoption(parser):
    parser.addoption("--reruns", type=int)
    parser.addoption("--force-reruns", type=int)
    parser.addini("reruns", "how often", type="string")
    parser.addoption("--retries", type=int)
    parser.addini("retries", "how often", default=0, type="string")
    parser.addoption("--forked", action="store_true")
    parser.addoption("--count", type=int, default=1)
    parser.addoption("--random-order", action="store_true", dest="random_order_enabled")
    parser.addoption("--random-order-bucket", default=type("default", (str,), {})("module"))
    parser.addoption("--timeout-method")
    parser.addoption("--tx", action="append")
"""


@pytest.mark.parametrize(
    "args",
    [
        ["--reruns", "2"],
        ["--force-reruns", "2"],
        ["-oreruns=2"],
        ["--retries", "2"],
        ["-oretries=2"],
        ["--keep-duplicates"],
        ["--forked"],
        ["--count", "3"],
        ["--random-order"],
        ["--random-order-bucket=global"],
        ["--timeout-method=thread"],
        ["--tx=2*popen"],
    ],
)
def test_company_that_would_break_the_site_again(inside: Inside, args: list[str]) -> None:
    """Options of other plug-ins that repeat, shuffle or run tests at once are refused by name."""
    Path("conftest.py").write_text(REFUSED)
    line = refusal(inside("--inventory", "a.yml", *args))
    said = args[0].partition("=")[0].removesuffix("-bucket").replace("--tx", "-n").replace("--force-", "--")
    assert re.sub("^-o", "--", said) in line


@pytest.mark.slow
def test_company_that_does_nothing(inside: Inside) -> None:
    """The same plug-ins, merely there, are no reason to refuse."""
    Path("conftest.py").write_text(REFUSED)
    result = inside("--inventory", "a.yml", "-oreruns=0", "-k", "nothing")
    assert result.ret == pytest.ExitCode.NO_TESTS_COLLECTED
    assert inside("-o", "pveha=false", "--reruns", "2", "-k", "nothing").ret == pytest.ExitCode.NO_TESTS_COLLECTED


def test_mark_flaky_is_refused(inside: Inside) -> None:
    """A test of ours that asks to be run again when it fails is not run at all."""
    Path("pytest.ini").write_text(INI + "markers = flaky\n")
    Path("suites/test_it.py").write_text(HEAD + "@pytest.mark.flaky\n" + CALM.format("one").lstrip())
    assert "flaky" in refusal(inside("--inventory", "a.yml"))


# --- what is collected -------------------------------------------------------------------------------------------

TARGETS = '''
def test_victim(victim, run):
    """A victim each."""

@pytest.mark.destructive
def test_node(node, run):
    """A node each."""

@pytest.mark.destructive
def test_guest(guest, run):
    """A guest each."""

@pytest.mark.readiness
def test_looks(cluster, run):
    """Only looks."""

@pytest.mark.needs(nodes=9)
@pytest.mark.destructive
def test_many(run):
    """Needs more nodes."""

@pytest.mark.destructive
def test_ceph(ceph, run):
    """Needs Ceph."""

def test_foreign():
    """Is none of ours."""
'''


def collected(result: pytest.RunResult) -> list[str]:
    """Names of the collected tests."""
    assert result.ret == 0, result.stdout.str() + result.stderr.str()
    return [line.partition("::")[2] for line in result.outlines if "::" in line]


@pytest.mark.slow
def test_scopes(inside: Inside) -> None:
    """A wider scope takes more targets; what does not apply is not among the tests. The harmless ones come first."""
    Path("suites/test_it.py").write_text(HEAD + TARGETS)
    few = collected(inside("--inventory", "a.yml", "--collect-only", "-q"))
    many = collected(inside("--inventory", "a.yml", "--collect-only", "-q", "--pveha-scope", "all"))
    assert few == [
        "test_looks",
        "test_victim[other-1]",
        "test_node[pve1]",
        "test_guest[vm:101]",
        "test_victim[crm-master]",
        "test_foreign",
    ]
    assert set(few) < set(many)
    assert {"test_victim[other-2]", "test_node[pve3]", "test_guest[vm:103]"} <= set(many)


def test_a_run_that_has_nothing_left_says_why(inside: Inside) -> None:
    """What does not apply is told with its reason, though nothing runs and there is no report: pytest's exit code 5."""
    Path("suites/test_it.py").write_text(HEAD + TARGETS)
    result = inside("--inventory", "a.yml", "-k", "many or ceph")
    assert result.ret == pytest.ExitCode.NO_TESTS_COLLECTED
    result.stdout.fnmatch_lines(
        [
            "*not applicable: suites/test_it.py::test_many: it needs 9 nodes, the inventory has 3",
            "*not applicable: suites/test_it.py::test_ceph: the inventory has no ceph block",
            "*no test is left to run (2 not applicable, *left out): nothing was broken, and nothing is proven",
        ]
    )


def test_an_unmarked_test_without_a_fault_only_reads(inside: Inside) -> None:
    """``-m destructive`` still selects it, as in earlier versions."""
    Path("suites/test_it.py").write_text("def test_reads(cluster): pass\ndef test_breaks(faults): pass\n")
    chosen = {
        marks: collected(inside("--inventory", "a.yml", "--collect-only", "-q", "-m", marks))
        for marks in ("readiness", "not destructive", "destructive")
    }
    both = ["test_reads", "test_breaks"]
    assert chosen == {"readiness": ["test_reads"], "not destructive": ["test_reads"], "destructive": both}


@pytest.mark.slow
def test_marks_select_only_our_tests(inside: Inside) -> None:
    """A test with a victim is destructive without a mark; one that only looks, and foreign ones, are not."""
    Path("suites/test_it.py").write_text(HEAD + TARGETS)
    chosen = collected(inside("--inventory", "a.yml", "--collect-only", "-q", "-m", "destructive"))
    assert chosen
    assert not {"test_looks", "test_foreign"} & set(chosen)
    assert collected(inside("--inventory", "a.yml", "--collect-only", "-q", "-m", "readiness")) == ["test_looks"]
    rest = collected(inside("--inventory", "a.yml", "--collect-only", "-q", "-m", "not destructive"))
    assert rest == ["test_looks", "test_foreign"]


@pytest.mark.parametrize(("words", "listed"), [((), False), (("-v",), True)])
def test_a_terminal_counts_many_tests_that_cannot_run(
    inside: Inside, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...], listed: bool
) -> None:
    monkeypatch.setattr("pytest_pveha.hooks.progress.Progress.width", 80)
    monkeypatch.setattr("pytest_pveha.hooks.selection_notices._MOST_LISTED", 1)
    Path("suites/test_it.py").write_text(HEAD + TARGETS)
    printed = inside("--inventory", "a.yml", "-k", "many or ceph", *words).stdout.str()
    assert ("it needs 9 nodes" in printed) is listed
    assert ("Add -v to see why 2 tests" in printed) is not listed


def test_an_accepted_run_leaves_nothing_to_continue(inside: Inside, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pytest_pveha.run.selection.remaining_tests.left_by", lambda run, site: set())
    Path("suites/test_it.py").write_text(HEAD + TARGETS)
    result = inside("--inventory", "a.yml", "--pveha-continue=earlier")
    assert result.ret == pytest.ExitCode.NO_TESTS_COLLECTED
    result.stdout.fnmatch_lines(["The earlier run has no test to repeat."])
    result.stdout.no_fnmatch_line("not applicable: *")


def test_collecting_touches_nothing(inside: Inside, monkeypatch: pytest.MonkeyPatch) -> None:
    """--collect-only opens no connection, starts no site, takes no lease and leaves no folder."""

    def connect(*args: object) -> None:
        raise AssertionError(f"a connection was opened: {args}")

    monkeypatch.setattr("socket.socket.connect", connect)
    monkeypatch.setattr("subprocess.Popen.__init__", connect)
    assert collected(inside("--inventory", "a.yml", "--collect-only", "-q", "--pveha-scope", "all"))
    assert not [folder for folder in ("reports", "state", "runtime") if Path(folder).exists()]
