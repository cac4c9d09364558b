"""Run a program in its own pseudo-terminal."""

import os
import subprocess


def at_a_terminal(words, **how):
    """Return the process and the terminal's descriptor. Read the output from it, and write the input to it."""
    person, own = os.openpty()
    process = subprocess.Popen(["setsid", "--ctty", *words], stdin=own, stdout=own, stderr=own, **how)
    os.close(own)
    return process, person
