"""What would happen if a part of the cluster failed now. Method: contributing/judging.md.

It adds the times to ``observe.failover``. It may import ``handles``, ``observe``, ``logbook`` and ``results.history``.
"""
