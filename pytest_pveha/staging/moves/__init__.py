"""Move production out of the way of faults and back, with an undo for each change."""
