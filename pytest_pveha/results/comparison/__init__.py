"""Compares a run with an earlier one: what became slower or worse, and what changed between them.

It may import ``judge``, ``results.history`` and ``results.report``.
"""
