"""What all sites of an organisation have proven, and what must be tested again."""
