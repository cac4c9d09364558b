"""``pveha runbook``: a draft of what the people on call do after a failure.

It may import ``inventory``, ``handles``, ``observe``, ``readiness``, ``run.forecast`` and ``results.history``.
"""
