"""The cluster as a whole: its REST API, configuration, HA rules and privileges, and corosync.

It may import what ``handles`` may.
"""
