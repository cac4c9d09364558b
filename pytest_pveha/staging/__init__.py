"""Prepares a site for faults, and puts it back: test guests, their trials, moves of production, and healing.

``run/preparation/`` decides when. Each subpackage says what it may import.
"""
