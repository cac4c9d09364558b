"""Test guests: where a run puts them, and how it creates, backs up and removes them.

It may import ``inventory``, ``handles``, ``observe`` and ``logbook``.
"""
