"""What a run writes down: its journal, its lease, and the faults that it leaves open.

It imports no other layer.
"""
