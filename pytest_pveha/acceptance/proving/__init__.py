"""What the results that count prove: one file each for classic tests, nodes, guests and the whole site."""
