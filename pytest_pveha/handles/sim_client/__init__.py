"""Starts a simulated site, and reaches it and its clock."""
