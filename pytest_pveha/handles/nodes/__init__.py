"""What a node's shell shows and changes: software, units, logs, files, memory and watchdog.

The handle of a node itself is ``handles.node``. It may import what ``handles`` may.
"""
