"""The faults: each file has one family, with its prerequisites, its injection and its undo.

A new file registers itself. ``safety`` guards every fault. It may import ``inventory``, ``handles``, ``observe`` and
``logbook``.
"""
