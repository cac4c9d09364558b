"""What one look at the cluster adds to the list of repairs: each guest's own commands, and one answer for memory."""
