"""Find the mistakes in a site's own tests, and say what to write instead."""
