"""Guests: their configuration, their processes, and the systems and applications inside them.

It may import what ``handles`` may.
"""
