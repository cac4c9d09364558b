# Writes the plan for whoever approves the run. Fails if the consent doesn't cover it.
pveha plan "$INVENTORY" --json plan.json -- $PVEHA_OPTIONS > plan.txt
