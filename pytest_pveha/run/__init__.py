"""One run, from the lease of its site to the seal of its folder."""
