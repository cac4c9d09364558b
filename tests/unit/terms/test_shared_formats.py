"""The formatters and parsers that the whole package shares."""

import pytest

from pytest_pveha.terms.lists import abridged, listed
from pytest_pveha.terms.pytest_ids import file_of, function_of, target_of, without_file, without_target
from pytest_pveha.terms.versions import version_numbers


@pytest.mark.parametrize("target", ["pve1", "vm:101", "fd00::1", "[fd00::1]:22"])
@pytest.mark.parametrize("test", ["a/test_b.py::test_c", "a/test_b.py::TestShop::test_c"])
def test_an_id_has_the_same_parts_whatever_its_target_contains(test, target):
    test_id = f"{test}[{target}]"
    assert (file_of(test_id), function_of(test_id), target_of(test_id)) == ("a/test_b.py", "test_c", target)
    assert (without_target(test_id), without_file(test_id)) == (test, f"test_c[{target}]")
    assert (target_of(test), without_file(test)) == ("", "test_c")


@pytest.mark.parametrize(
    ("names", "in_sentence", "in_cell", "as_clauses"),
    [
        ("", "", "", ""),
        ("a", "a", "a", "a"),
        ("ab", "a and b", "a, b", "a; b"),
        ("abc", "a, b and c", "a, b and 1 more", "a; b; and 1 more"),
        ("abcd", "a, b and 2 more", "a, b and 2 more", "a; b; and 2 more"),
    ],
)
def test_a_list_counts_the_names_that_it_leaves_out(names, in_sentence, in_cell, as_clauses):
    assert listed(list(names), 2) == in_sentence
    assert abridged(list(names), 2) == in_cell
    assert abridged(list(names), 2, clauses=True) == as_clauses


def test_versions_compare_by_their_numbers():
    assert version_numbers("unknown") < version_numbers("9.2.9") < version_numbers("9.2.10")
