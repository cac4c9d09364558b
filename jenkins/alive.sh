# Prints a line every few minutes until the step ends. If Jenkins sees none, it has lost the agent.
(
    set +x
    seconds=0
    while sleep 1 && [ -e "/proc/$$/exe" ]; do
        seconds=$((seconds + 1))
        if [ $((seconds % ${ALIVE_SECONDS:-180})) = 0 ]; then echo "(the agent is alive)"; fi
    done
) 2>/dev/null &
