"""A failed assert shows its values in one line, and no secret."""

import os
from collections.abc import Callable

import pytest

from pytest_pveha.handles import shown_values
from pytest_pveha.handles.wire import redaction
from pytest_pveha.hooks.asserts import reword

SECRET = "7c1f09d2-55ab-4e63-b8d4-a06e91f3c742"


class Shell:
    def run(self, line: str) -> str:
        return "6.17.2-1-pve"


@pytest.fixture(autouse=True)
def nothing_hidden(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(redaction, "_hidden", ())
    monkeypatch.setattr(shown_values, "SECRET_VARIABLES", set())


def said(test: Callable[[], None]) -> str:
    with pytest.raises(AssertionError) as failed:
        test()
    reword(failed.value, "test")
    return str(failed.value)


def test_the_value_behind_a_method_is_shown() -> None:
    def test() -> None:
        assert Shell().run("uname -r").startswith("6.8")

    assert said(test).startswith(
        """test: `assert Shell().run("uname -r").startswith("6.8")` failed (found: False, """
        "where False = '6.17.2-1-pve'.startswith('6.8'), where '6.17.2-1-pve' = <Shell>.run('uname -r')"
    )


def test_a_message_keeps_the_difference_beside_it() -> None:
    def test() -> None:
        options = {f"option{number}": "same" for number in range(30)}
        assert options | {"option15": "found"} == options | {"option15": "wanted"}, "the options differ"

    line = said(test)
    assert line.startswith("test: the options differ (found: ")
    assert "{'option15': 'found'} != {'option15': 'wanted'}" in line
    assert "\n" not in line


@pytest.mark.parametrize("secret", [SECRET, "back\\slash'and\"quote"])
@pytest.mark.parametrize("padding", [0, 5, 7, 9, 100, 112, 230])
def test_no_piece_of_a_secret_is_shown(secret: str, padding: int) -> None:
    """pytest cuts long values in the middle, escapes them, and leaves out what two of them share."""
    redaction.hide(secret)
    value = "_" * padding + secret + "_" * padding

    def compares() -> None:
        assert value == value[:-1]

    def differs_at_first() -> None:
        assert value == value.replace(value[0], "!", 1)

    def calls() -> None:
        assert value.isdigit(), value

    for line in (said(compares), said(differs_at_first), said(calls)):
        assert [
            secret[start : start + 4] for start in range(len(secret) - 3) if secret[start : start + 4] in line
        ] == []


def test_the_environment_is_not_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OF_THE_INVENTORY", SECRET)
    monkeypatch.setenv("OF_SOMEBODY_ELSE", "letmein")
    shown_values.SECRET_VARIABLES.add("OF_THE_INVENTORY")

    def test() -> None:
        assert os.environ.get("OF_THE_INVENTORY") is None

    line = said(test)
    assert "(found: '***' is None, where '***' = os.environ.get('OF_THE_INVENTORY')" in line
    assert "letmein" not in line
