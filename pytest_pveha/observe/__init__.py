"""Looks at a site without changing it: the conditions that tests wait for, and the one function that waits.

The files here are mostly conditions, which suites import by name. It may import ``inventory``, ``handles`` and
``logbook``.
"""
