# Heals what an aborted run left. While that run still heals by itself, the site is in use (exit code 6): try again.
. jenkins/alive.sh
tries=${HEAL_TRIES:-40}
code=6
while [ "$code" = 6 ] && [ "$tries" -gt 0 ]; do
    code=0
    pveha heal "$INVENTORY" || code=$?
    tries=$((tries - 1))
    if [ "$code" = 6 ]; then sleep "${HEAL_PAUSE:-60}"; fi
done
exit "$code"
