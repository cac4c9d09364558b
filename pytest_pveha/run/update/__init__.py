"""``pveha update``: the order of the nodes, the steps on each, and what a stopped update has left.

``pveha watch`` is another feature, whose files are named ``watched_update``. It may import ``run``, its ``selection``
and ``planning``, and the layers that act on a site.
"""
