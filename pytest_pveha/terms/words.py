"""Sentences, and the words for verdicts, tests and moments, in all reports and records."""

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from pytest_pveha.base.errors import printable
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.pytest_ids import file_of, without_target

GUEST = re.compile(r"\b(vm|ct):\d+\b")
"""A guest's id in a text."""


def clean(data: Any) -> Any:
    """Return the data with unprintable characters in all texts escaped: NUL, escape, bidirectional overrides.

    A guest's name may contain any of them, and must not move a terminal's cursor or reverse a line.
    """
    if isinstance(data, str):
        return printable(data)
    if data is None or isinstance(data, (int, float)):  # the test for a mapping is slow
        return data
    if isinstance(data, Mapping):
        return {clean(key): clean(value) for key, value in data.items()}
    if isinstance(data, (list, tuple)):
        return [clean(value) for value in data]
    return data


def word(verdict: str) -> str:
    """Return the verdict without the words in parentheses."""
    return verdict.split(" (", 1)[0]


def short(text: str, most: int = 160) -> str:
    """Return the text, or its beginning up to a word's end and an ellipsis if it is longer than ``most``."""
    return text if len(text) <= most else f"{text[: most - 1].rsplit(' ', 1)[0].rstrip(',;:. ')}…"


def first_sentences(text: str, most: int) -> str:
    """Return as many whole sentences as fit into ``most`` characters, and at least the first."""
    kept, *others = re.split(r"(?<=\w\.) (?=[A-Z`])", text)
    for other in others:
        if len(kept) + 1 + len(other) > most:
            break
        kept += f" {other}"
    return kept


def sentence(text: str) -> str:
    """Return the text with a full stop, unless it ends in an ellipsis."""
    return text if text.endswith(("…", ".")) else f"{text}."


def as_sentence(clause: str) -> str:
    """Return the clause with a capital letter and a full stop; empty if it is empty."""
    return sentence(capital(clause)) if clause else ""


def joined(*sentences: str) -> str:
    """Join the sentences, and skip empty ones."""
    return " ".join(filter(None, sentences))


def moment(text: str | None) -> str:
    """Return a UTC moment as ``2 January 2026, 08:41:07 UTC``; any other text unchanged."""
    try:
        at = datetime.fromisoformat(text or "")
    except ValueError:
        return text or "an unknown day"
    return f"{at.day} {_MONTHS[at.month - 1]} {at.year}, {at:%H:%M:%S} UTC"


def on_site_clock(text: str | None, *, simulated: bool) -> str:
    """Return a moment of the journal. A simulated site has its own date, which differs from that of the record."""
    return f"{moment(text)} (virtual time)" if simulated else moment(text)


def capital(text: str) -> str:
    """Return the text with a capital letter, unless it begins with a name such as ``vm:101`` or ``pve-ha-lrm``."""
    return text[:1].upper() + text[1:] if text.partition(" ")[0].replace("'", "").isalpha() else text


def named(text: str, names: Mapping[str, str] | None, *, with_ids: bool = True) -> str:
    """Return the text with the guests' names: ``mail (vm:101)``, or only ``mail``.

    Quoted text keeps its ids, because readers paste it.
    """

    def name(found: re.Match[str]) -> str:
        sid = found["sid"]
        known = (names or {}).get(sid)
        if not known:
            return found[0]
        return f"{known} ({sid})" if with_ids and sid not in known else known

    quoted = "`[^`]*`|“[^”]*”"  # it matches without a ``sid``, and so stays as it is
    return re.sub(f"{quoted}|([Tt]est guest )?(?P<sid>{GUEST.pattern})", name, text)


def topic(finding: Finding) -> tuple[str, str]:
    """Return the finding's code, and what was tried if it is a trial's."""
    return finding.code, str(finding.fields.get("tried", ""))


def alike(finding: Finding) -> tuple[str, str]:
    """Return a key that findings share if they differ only in figures, or have one measure or slow phase."""
    if phase := finding.fields.get("slow_phase"):
        return "slow_phase", str(phase)
    if "tried" in finding.fields:  # VLANs differ only in their numbers
        return topic(finding)
    if "measure" in finding.fields:
        return finding.code, ""
    return finding.code, without_numbers(finding.text)


def without_numbers(text: str) -> str:
    """Return the text with ``#`` for each number, so that causes can be grouped."""
    return re.sub(r"\d+(\.\d+)?", "#", text)


def scenario(test_id: str) -> str:
    """Return the test's short name, which is its function's name in words: ``power loss of one node``."""
    file, _, function = without_target(test_id).rpartition("::")
    if function in _PLAIN_NAMES:
        return _PLAIN_NAMES[function]
    name = " ".join(_SPELLED.get(part, part) for part in function.removeprefix("test_").split("_"))
    return f"guest {name}" if file.endswith("guests/test_each_guest.py") else name


def is_readiness_check(test_id: str) -> bool:
    return "readiness/" in file_of(test_id)


_PLAIN_NAMES = {
    "test_interlock_allows_the_loss_of_each_node": "safety checks allow the loss of each node",
    "test_restored_beside_itself": "test restore",
    "test_live_restored_beside_itself": "live test restore",
    "test_bonds": "bonds have all their members",
    "test_failure_domain": "Ceph can lose one failure domain",
    "test_networks_apart": "Ceph and guests use separate networks",
    "test_fencing_network_is_apart": "BMCs have their own switches",
    "test_runbook_is_known": "operators have read the runbook",
    "test_repeated_after_updates_and_in_time": "HA was tested recently, and since updates",
    "test_guests_are_brought_home": "guests return to their preferred nodes",
    "test_storages_are_sound": "storages are healthy and have room",
    "test_nodes_are_as_they_are_meant": "nodes have matching versions and settings",
    "test_nodes_come_back_after_an_outage": "nodes power on after an outage",
    "test_no_watchdog_fired_by_itself": "no watchdog reset a node between runs",
    "test_backup_server_agrees": "backup server has the listed backups",
    "test_paths_are_redundant": "SAN paths are redundant",
    "test_the_server_is_no_single_point_of_failure": "storage servers are redundant",
    "test_ways_between_the_rooms": "links between the rooms are fast",
    "test_ways_to_the_tiebreaker": "links to the quorum device are fast",
    "test_laid_out_for_the_loss": "site can lose a room, a switch or a UPS",
    "test_whole_tier_restored": "restore of a whole tier",
    "test_tier_taken_over": "takeover of a tier by the standby",
    "test_loss_of_a_link_everywhere": "loss of a corosync link on all nodes",
    "test_loss_of_a_link_of_one_node": "loss of a corosync link on one node",
    "test_cluster_spares_the_quorum_device": "loss of the quorum device",
    "test_slow_links_of_one_node": "slow links to one node",
    "test_network_of_one_host": "loss of one host's Ceph network",
    "test_rebuild_starts": "Ceph starts to rebuild a lost OSD",
    "test_guests_outlast_a_silent_server": "storage server stops responding",
    "test_loss_of_one_path": "loss of one SAN path",
    "test_loss_of_a_portal": "loss of a SAN portal",
    "test_controller_failover": "failover of a storage controller",
    "test_tiebreaker_loss": "loss of the tiebreaker of two rooms",
    "test_a_peer_cuts_the_power": "one node cuts the power of another",
    "test_in_its_turn_after_others": "loss of the fullest node",
    "test_idle_node_is_lost": "loss of a node without HA guests",
    "test_killed_daemon_resets_its_node": "watchdog reset after a daemon is killed",
    "test_starved_lrm_resets_its_node": "watchdog reset after the LRM hangs",
    "test_minority_stops_before_majority_starts": "cut-off minority stops before failover",
    "test_node_without_device_and_peer_stops": "node cut off from quorum device and peers",
    "test_short_cut_resets_nobody": "short network cut resets no node",
    "test_one_way_cut_is_a_cut": "network cut in one direction",
    "test_a_guest_dies_meanwhile": "guest dies during a failover",
    "test_a_second_node_is_lost_meanwhile": "loss of a second node during a failover",
    "test_loss_while_another_node_is_off": "loss of a node while another is off",
    "test_loss_while_a_node_is_off_for_work": "loss of a Ceph host while another is off",
    "test_cut_that_the_token_does_not_need": "cut between nodes that pass no token",
    "test_idle_minority_is_left_alone": "cut-off nodes without HA guests keep running",
    "test_even_split_has_one_winner": "cluster splits in half",
    "test_short_loss_of_quorum_resets_nobody": "short loss of quorum resets no node",
    "test_long_loss_of_quorum_resets_the_site": "long loss of quorum resets the nodes",
    "test_intersite_cut": "network cut between the rooms",
    "test_switch_pulled": "switch unplugged by an operator",
    "test_feed_loss": "loss of a power feed",
    "test_tiebreaker_sees_one_side": "only one room reaches the tiebreaker",
}
"""What users read instead of released ids that aren't plain English."""

_SPELLED = {"ceph": "Ceph", **{word.lower(): word for word in ("BMC", "DR", "HA", "LRM", "OSD")}}

# not strftime: its month names depend on the locale
_MONTHS = (
    *("January", "February", "March", "April", "May", "June"),
    *("July", "August", "September", "October", "November", "December"),
)
