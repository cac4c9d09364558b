"""The terms that all parts share: findings, verdicts, and how people read figures.

A word or value belongs here if layers that may not import each other need it. It imports no other layer.
"""
