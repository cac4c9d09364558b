"""Describe a site: read it through its API and its nodes, write its inventory, and tell what has changed since.

This is the work of ``pveha init``. It may import ``inventory``, ``handles`` and ``handles.wire``.
"""
