# Breaks, measures, judges and heals, and compares with the last accepted run. Exit code: pytest's. After SIGTERM it heals
# before it ends.
. jenkins/alive.sh
exec pytest --inventory="$INVENTORY" -m destructive $PVEHA_OPTIONS --pveha-fail-on=regression \
    --junitxml=junit-destructive.xml
