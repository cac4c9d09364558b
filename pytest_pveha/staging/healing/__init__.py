"""Brings a site back to how it was found: after each test, and after a killed run.

The supervisor is here. It may import ``staging.moves``, ``staging.trials``, ``faults``, ``inventory``, ``handles``,
``observe`` and ``logbook``.
"""
