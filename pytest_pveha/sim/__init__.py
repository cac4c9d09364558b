"""The simulated site: a world with virtual time, the servers that show it, and defects to plant in it.

It imports no other layer, because a codec that both ends use would hide its own mistakes. Only ``cli`` imports it.
"""
