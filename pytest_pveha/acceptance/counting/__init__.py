"""Which results count, in the order of the manual's rules. ``what_counts.Evidence`` is all of these together."""
