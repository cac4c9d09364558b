"""Which tests a run has, what their targets are, and in which order they run.

``hazards`` cancels tests after a failure. It may import ``inventory``, ``faults``, ``judge``, ``scenario`` and
``results.history``.
"""
