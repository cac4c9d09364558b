"""Each of our refusals has a code and a remedy. One that is only a text keeps the code ``refused``."""

import ast
from pathlib import Path
from types import SimpleNamespace

import pytest

import pytest_pveha
from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.judge import endings
from pytest_pveha.logbook import kinds
from pytest_pveha.run.recorded_outcome import Ending
from pytest_pveha.terms.refusals import NO_SPARE_PATH, refusal

MESSAGE = "{bond0} of pve1 has no other member"


@pytest.mark.parametrize(
    ("error", "code"),
    [(refusal(NO_SPARE_PATH, MESSAGE), NO_SPARE_PATH), (PreflightRefused(MESSAGE), endings.REFUSED)],
)
def test_a_refused_test_is_not_proven_with_the_message_and_the_remedy(error, code) -> None:
    ending = Ending.of(error)
    close = kinds.TestClose(outcome=ending.outcome, error=ending.error, reason=ending.reason, findings=ending.findings)
    (found,) = endings.findings(SimpleNamespace(opened=True, closes=[close], expects=[]))
    assert (found.code, found.level, found.verdict) == (code.name, "unsafe", "not proven")
    assert (str(error), found.text, found.remedy) == (MESSAGE, MESSAGE, code.remedy)


def test_the_message_behind_a_refusal_stays_out_of_its_headline() -> None:
    error = refusal(NO_SPARE_PATH, MESSAGE, details="eno2: no carrier")
    (found,) = Ending.of(error).findings
    assert (found.headline, found.details, str(error)) == (MESSAGE, "eno2: no carrier", found.text)


@pytest.mark.slow
def test_the_package_raises_no_refusal_without_a_finding() -> None:
    bare = []
    for path in Path(pytest_pveha.__file__).parent.rglob("*.py"):
        if "PreflightRefused(" in (text := path.read_text(encoding="utf-8")):
            for statement in ast.walk(ast.parse(text)):
                match statement:
                    case ast.Raise(exc=ast.Call(func=ast.Name("PreflightRefused"))):
                        bare.append(f"{path.name}:{statement.lineno}")
    assert bare == []
