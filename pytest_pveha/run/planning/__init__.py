"""Work out a run's plan and its consent block, and check beforehand that the site has what the run needs.

It may import ``run``, ``run.selection``, ``run.forecast`` and the layers below.
"""
