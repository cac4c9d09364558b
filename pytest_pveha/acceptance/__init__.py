"""The acceptance record: all sealed runs of a site in one document to sign.

Its contents, its PDF, and what it still lacks belong here. A single run's report is in ``results/report``. It may
import ``inventory``, ``record``, ``judge``, ``results``, ``scenario``, ``run`` and ``run.selection``.
"""
