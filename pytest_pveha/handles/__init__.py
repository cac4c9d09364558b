"""Access to a site: cluster, nodes, guests, storages, BMCs and PDUs. Handles read and act, but never wait or judge.

``connect`` builds them from an inventory. ``drivers`` has the kinds of BMCs and PDUs, and ``wire`` the protocols.
Handles may import ``inventory``, ``wire`` and ``programs``.
"""
