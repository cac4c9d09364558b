"""What ``pveha verify`` does with a record: it computes the record again from its sealed inputs, and compares.

Nothing here writes a file, trusts a cache, or needs an inventory or a site. ``recompute.py`` has the steps.
``run_pages.py`` does the same for the pages of a single run.
"""
