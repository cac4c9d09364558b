"""The readiness checks: what is wrong with a site's configuration, found without a fault.

A check is a function with ``@check`` in any file here. It may import ``inventory``, ``handles``, ``observe`` and
``logbook``.
"""
