"""Storages other than Ceph: their state, replication, paths to a SAN, and failover of their servers.

It may import what ``handles`` may.
"""
