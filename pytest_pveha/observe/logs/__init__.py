"""Reads the nodes' journals: bad news during a test, and how an earlier boot ended.

It may import what ``observe`` may.
"""
