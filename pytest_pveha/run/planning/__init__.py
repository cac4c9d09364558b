"""What a run would do and needs: the preview of its plan, the consent block, and the questions before it begins.

It may import ``run``, ``run.selection``, ``run.forecast`` and the layers below.
"""
