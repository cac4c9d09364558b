"""``pveha incident``: past outages, from the nodes' journals alone.

It may import ``inventory``, ``handles``, ``observe``, ``logbook.evidence``, ``results.report``, ``run`` and
``run.forecast``.
"""
