"""Restores guests as copies, and boots them together. A single copy is a group of one.

``one_copy.py`` restores and starts a copy, ``group.py`` forms the groups, ``member.py`` follows a copy's boots, and
``needs.py`` finds out whom each copy needs. The *company* of a small group are copies that only boot beside it.
"""
