"""Find the name that somebody meant: by its words in any order, by their synonyms, and by its spelling."""

import re
from collections.abc import Collection
from difflib import get_close_matches
from typing import Final

_FILLERS: Final = frozenset(
    {"is", "are", "has", "get", "list", "the", "a", "for", "of", "to", "node", "host", "server"}
)
_SYNONYMS: Final = (
    "cut loss lost lose fail failed failure down stop stopped off outage disconnect pull pulled unplug drop",
    "kill killed crash crashed panic",
    "guest vm ct container",
    "network net nic interface",
    "osd disk",
    "move moved migrate migrated migration relocate",
    "restart restarted",
    "freeze frozen hang",
    "isolation isolate isolated",
    "partition split",
    "slow latency delay",
    "quorum quorate",
    "fence fenced fencing",
    "clean healthy ok",
)
_FIRST_SYNONYM: Final = {word: line.split()[0] for line in _SYNONYMS for word in line.split()}

_OTHER_NAMES: Final = {
    "isolation": "network_cut",
    "power_cut": "cut",
    "guest_killed": "guest_stop guest_shutdown guest_power_off",
    "clean_reboot": "restart",
    "clean_power_off": "shutdown halt",
    "kernel_crash": "crash",
    "answering": "responds responding running up alive reachable available recovered guest_running guest_up",
    "started": "restarted moved failover failed_over",
    "online": "up back rejoined",
    "membership_lost": "offline down",
    "expect": "wait wait_until until eventually",
    "hold": "sleep wait",
    "watch": "monitor probe observe",
}
"""One of our names → what administrators call it."""


def closest(guess: str, names: Collection[str]) -> list[str]:
    """Return up to three names that the guess may mean; none if nothing is close."""
    guessed = words_of(guess)
    same = []
    overlapping = []
    for name in sorted(names):
        words = words_of(name)
        other_names = _OTHER_NAMES.get(name.replace("-", "_"), "").split()
        if guessed == words or guessed in map(words_of, other_names):
            same.append(name)
        elif guessed and words and (guessed < words or words < guessed):  # one has all words of the other
            overlapping.append(name)
    misspelt = get_close_matches(guess, names, n=1, cutoff=0.8)
    return (same or misspelt or overlapping)[:3]


def words_of(name: str) -> frozenset[str]:
    """Return the words of a name in any style, in the singular, without fillers, and each as its first synonym."""
    words = set()
    for word in re.findall(r"[A-Z]?[a-z0-9]+|[A-Z]+(?![a-z])", name):
        spelt = word.lower()
        singular = spelt if spelt in _FIRST_SYNONYM or spelt in _FILLERS else spelt.removesuffix("s")
        words.add(_FIRST_SYNONYM.get(singular, singular))
    return frozenset(words - _FILLERS)
