"""Restores guests as copies, and boots them together. A single copy is a group of one.

``group.py`` forms the groups, ``member.py`` follows one copy, and ``needs.py`` finds out whom each copy needs.
"""
