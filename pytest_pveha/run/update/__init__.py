"""``pveha update``: the order of the nodes, the steps on each, and what a stopped update has left."""
