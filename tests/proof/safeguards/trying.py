"""Decide whether the named tests notice their removals, and print a line for each."""

from collections.abc import Sequence

from tests.proof.safeguards.outcomes import FAILED, PASSED
from tests.proof.safeguards.table import Removal
from tests.proof.safeguards.tree import Tree


def try_removals(tree: Tree, removals: Sequence[Removal]) -> bool:
    """Return whether each named test passes with its safeguard, and fails without it."""
    if not _all_pass(tree, sorted({removal.test for removal in removals})):
        return False
    noticed = [removal for removal in removals if _is_noticed(tree, removal)]
    print(f"The quick tests notice {len(noticed)} of {len(removals)} removals.")
    return len(noticed) == len(removals)


def _all_pass(tree: Tree, tests: Sequence[str]) -> bool:
    outcomes = tree.run(tests)
    unfit = [test for test in tests if {one.result for one in outcomes if one.test == test} != {PASSED}]
    if unfit:
        print(tree.output)
        print("These tests don't pass on the unchanged code, or `make test` doesn't run them:", *unfit, sep="\n  ")
    else:
        print("On the unchanged code, each named test passes and belongs to `make test`.", flush=True)
    return not unfit


def _is_noticed(tree: Tree, removal: Removal) -> bool:
    with tree.without(removal):
        results = {outcome.result for outcome in tree.run([removal.test], "--exitfirst")}
    if FAILED in results:
        print(f"noticed    {removal.name}", flush=True)
    elif results == {PASSED}:
        print(f"UNNOTICED  {removal.name}: {removal.test} still passes. {removal.prevents}", flush=True)
    else:
        print(f"BROKEN     {removal.name}: {removal.test} didn't run to its end.\n{tree.output}", flush=True)
    return FAILED in results
