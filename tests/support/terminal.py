"""Start a program as a person does, with a terminal of its own."""

import os
import subprocess


def at_a_terminal(words, **how):
    """Return the process, and the descriptor with which the test reads its screen and types."""
    person, own = os.openpty()
    process = subprocess.Popen(["setsid", "--ctty", *words], stdin=own, stdout=own, stderr=own, **how)
    os.close(own)
    return process, person
