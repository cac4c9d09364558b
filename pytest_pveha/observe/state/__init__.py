"""The state of the site before and after a test, and who changed it.

It may import what ``observe`` may.
"""
