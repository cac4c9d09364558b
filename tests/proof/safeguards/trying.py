"""Decide whether the named tests notice their removals, and print a line for each."""

import os
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue

from tests.proof.safeguards.outcomes import FAILED, PASSED
from tests.proof.safeguards.table import Removal
from tests.proof.safeguards.tree import Tree


def try_removals(tree: Tree, removals: Sequence[Removal]) -> bool:
    """Return whether each named test passes with its safeguard, and fails without it."""
    if not _all_pass(tree, sorted({removal.test for removal in removals})):
        return False
    noticed = _count_noticed(tree, removals)
    print(f"The quick tests notice {noticed} of {len(removals)} removals.")
    return noticed == len(removals)


def _count_noticed(tree: Tree, removals: Sequence[Removal]) -> int:
    """Try one removal on each CPU at a time. Each needs a tree for itself."""
    workers = min(os.process_cpu_count() or 1, len(removals))
    free_trees = SimpleQueue[Tree]()
    for number in range(1, workers):
        free_trees.put(tree.twin(tree.root.with_name(f"twin-{number}")))
    free_trees.put(tree)

    def is_noticed(removal: Removal) -> bool:
        taken = free_trees.get()
        try:
            return _is_noticed(taken, removal)
        finally:
            free_trees.put(taken)

    with ThreadPoolExecutor(workers) as pool:
        return sum(pool.map(is_noticed, removals))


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
