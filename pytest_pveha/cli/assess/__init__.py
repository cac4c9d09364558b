"""``pveha assess``: a first look at a cluster that only reads, and needs no inventory."""
