"""Trials: steps in which test guests show, without a fault, what production would need after a failover."""
