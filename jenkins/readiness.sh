# Reads the site and breaks nothing. Exit code: pytest's.
pytest --inventory="$INVENTORY" -m readiness $PVEHA_OPTIONS --junitxml=junit-readiness.xml
