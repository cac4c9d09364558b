"""Past outages, from the nodes' journals alone: for ``pveha incident``, and for the acceptance record.

It may import ``inventory``, ``handles``, ``observe``, ``logbook.evidence``, ``results.report``, ``run`` and
``run.forecast``.
"""
