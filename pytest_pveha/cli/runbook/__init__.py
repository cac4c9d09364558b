"""``pveha runbook``: a draft of what the people on call do after a failure."""
