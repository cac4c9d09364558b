"""``pveha incident``: past outages, from the nodes' journals alone."""
