"""One test: the methods of its fixtures, which inject faults, wait, audit, and make claims.

A test's footprint and its needs belong here too. It may import ``judge``, ``staging.moves``, ``staging.healing`` and
the layers below these.
"""
