"""Describe a site: read it through its API and its nodes, write its inventory, and tell what has changed since."""
