"""The acceptance record: all sealed runs of a site in one document to sign.

This package writes the record and its PDF, and says which proofs are missing. A single run's report is in
``results/report``. This package may import ``inventory``, ``record``, ``judge``, ``results``, ``scenario``,
``run`` and ``run.selection``.
"""
