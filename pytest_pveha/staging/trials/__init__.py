"""Trials: steps in which test guests show, without a fault, what production would need after a failover.

A new file registers its trial. It may import ``staging.provision``, ``staging.moves``, ``inventory``, ``handles``,
``observe``, ``judge`` and ``logbook``.
"""
