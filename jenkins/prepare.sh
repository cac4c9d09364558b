# Installs pytest-pveha into .venv, and removes the last build's test results: Jenkins would count them again.
make .venv/run.stamp
rm -f junit-*.xml
