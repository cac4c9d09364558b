"""Starts a simulated site, and reaches it and its clock.

The simulator runs in its own process. This client may import ``inventory`` and ``logbook``, but not ``sim``.
"""
