"""Seals, signatures and timestamps of run folders, and their verification.

It may import only ``logbook``.
"""
