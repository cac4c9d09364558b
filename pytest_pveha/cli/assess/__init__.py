"""``pveha assess``: a first look at a cluster that only reads, and needs no inventory.

It may import the readers of a site, ``readiness``, ``faults``, ``run`` with its ``forecast`` and ``selection``, history
and report from ``results``, ``cli.describe`` and ``cli.runbook``.
"""
