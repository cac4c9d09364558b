"""What would happen if a part of the cluster failed now. Method: docs/explanation/forecast.md.

It adds the times to ``observe.failover``. It may import ``handles``, ``observe``, ``logbook`` and ``results.history``.
"""
