"""Watchers: each follows one thing while a test runs, and writes what it sees into the journal."""
