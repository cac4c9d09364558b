"""What all sites of an organisation have proven, and what must be tested again.

It may import ``inventory``, ``logbook.evidence`` and the rest of ``results``.
"""
