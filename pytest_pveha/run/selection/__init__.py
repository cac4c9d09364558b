"""Which tests a run has, what their targets are, and in which order they run."""
