"""What makes a fault safe: the interlock before it, the sentinel during it, and the undo that outlives the run.

It may import what ``faults`` may.
"""
