"""Move production out of the way of faults and back, with an undo for each change.

It may import ``staging.provision``, ``faults``, ``inventory``, ``handles``, ``observe`` and ``logbook``.
"""
