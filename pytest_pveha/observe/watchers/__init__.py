"""Watchers: each follows one thing while a test runs, and writes what it sees into the journal.

A function with ``@watcher`` in any file here registers itself. They may import what ``observe`` may.
"""
