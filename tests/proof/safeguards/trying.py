"""Decide whether the named tests notice their removals, and print a line for each."""

from collections.abc import Sequence

from tests.proof.safeguards.forks import Order
from tests.proof.safeguards.outcomes import FAILED, PASSED
from tests.proof.safeguards.table import Removal
from tests.proof.safeguards.tree import RunInFork, Tree


def try_removals(tree: Tree, removals: Sequence[Removal]) -> bool:
    """Return whether each named test passes with its safeguard, and fails without it."""
    tests = sorted({removal.test for removal in removals})
    with tree.collected(tests) as run_in_fork:
        if not _all_pass(tree, run_in_fork, tests):
            return False
        noticed = sum(_is_noticed(tree, run_in_fork, removal) for removal in removals)
    print(f"The quick tests notice {noticed} of {len(removals)} removals.")
    return noticed == len(removals)


def _all_pass(tree: Tree, run_in_fork: RunInFork, tests: list[str]) -> bool:
    outcomes = run_in_fork(Order(tests))
    unfit = [test for test in tests if {one.result for one in outcomes if one.test == test} != {PASSED}]
    if unfit:
        print(tree.output)
        print("These tests don't pass on the unchanged code, or `make test` doesn't run them:", *unfit, sep="\n  ")
    else:
        print("On the unchanged code, each named test passes and belongs to `make test`.", flush=True)
    return not unfit


def _is_noticed(tree: Tree, run_in_fork: RunInFork, removal: Removal) -> bool:
    results = _results_without(tree, run_in_fork, removal)
    if FAILED in results:
        print(f"noticed    {removal.name}", flush=True)
    elif results == {PASSED}:
        print(f"UNNOTICED  {removal.name}: {removal.test} still passes. {removal.prevents}", flush=True)
    else:
        print(f"BROKEN     {removal.name}: {removal.test} didn't run to its end.\n{tree.output}", flush=True)
    return FAILED in results


def _results_without(tree: Tree, run_in_fork: RunInFork, removal: Removal) -> set[str]:
    """A fork misses what the removal changes at import. So a new interpreter decides unless the test fails there."""
    with tree.without(removal) as original:
        if removal.changes_only_functions(original):
            order = Order([removal.test], str(tree.root / removal.file), original)
            if FAILED in (results := {outcome.result for outcome in run_in_fork(order)}):
                return results
        return {outcome.result for outcome in tree.run(removal.test)}
