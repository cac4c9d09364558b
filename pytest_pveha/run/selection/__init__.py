"""Which tests a run has, what their targets are, and in which order they run.

``rules.select`` chooses the tests from what is ``given``, and ``acceptance`` says which tests that preset has.
``hazards`` cancels tests after a failure. The package may import ``inventory``, ``faults``, ``judge``, ``scenario`` and
``results.history``.
"""
