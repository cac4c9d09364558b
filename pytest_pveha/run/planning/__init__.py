"""What a run would do and needs: the preview of its plan, the consent block, and the questions before it begins."""
