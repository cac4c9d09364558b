"""The plugin that ``pveha run --job-folder`` loads, once it has cleared that folder. It surrounds all of pytest's work.

pytest would compile again whatever this module imports before ``plugin.py`` has configured the session.
"""

from collections.abc import Generator

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.getgroup("pveha").addoption("--pveha-job-folder", metavar="DIR", help="only for `pveha run`: its option")


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> Generator[None, int, int]:
    """Finish the job, also if the session is refused."""
    try:
        if config.option.collectonly or config.option.pveha_plan:
            raise pytest.UsageError("--job-folder is only for a run, and not for a plan or a list of tests")
        exit_code = yield
    except pytest.UsageError as error:
        _finish(config, pytest.ExitCode.USAGE_ERROR, "\n".join(map(str, error.args)))
        raise
    return _finish(config, exit_code)


def _finish(config: pytest.Config, exit_code: int, refusal: str = "") -> int:
    # not lazy: pytest reads every global of a plugin, and that would load it
    from pytest_pveha.hooks.job import Job

    try:
        return Job(config).finish(exit_code, refusal)
    except KeyboardInterrupt:  # the folder keeps its provisional words
        return pytest.ExitCode.INTERRUPTED
