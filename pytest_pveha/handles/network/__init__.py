"""The nodes' networks: NICs, bonds, switches, latency, and the servers that the nodes use.

It may import what ``handles`` may.
"""
