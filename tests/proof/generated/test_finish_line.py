"""On a healthy site, the commands that ``pveha acceptance`` prints lead to a complete acceptance."""

import json
import re
import shlex
from typing import Any

import pytest
from ruamel.yaml import YAML

from tests.proof.generated.administrator import LIMIT, SITE, described
from tests.proof.generated.first_nights import signed
from tests.proof.generated.healthy_site import ZFS, Site, draw
from tests.support.lasting_site import LastingSite, lasting_site

SITES = {
    "zfs-on-two-nodes": 3,
    "nfs-without-agents": 208,
    "san-and-a-local-disk": 878,
    "ceph": 574,
    "zfs-without-backups": 994,
}


def may_lack_a_proof(site: Site) -> set[str]:
    """Return all that the signer may have to accept by name, for the reasons in the manual."""
    names = set()
    if site.simulator["shutdown_policy"] != "migrate":
        names.add("reboot")
    if len(site.nodes) == 3 and site.simulator.get("ceph", {}).get("osds_per_node") == 1:
        names.add("osd-failure")  # Ceph has no place for a rebuild
    replicated = {job["guest"] for job in site.simulator["replication"]}
    for guest in site.running:
        if guest["storage"] in ("local-lvm", ZFS) and guest["id"] not in replicated:
            names.add(guest["node"])  # the first consent allows no shutdown
        is_mute = guest["id"].startswith("ct:") and guest["id"] in site.unreachable
        if is_mute or "backup" not in site.blocks:  # this owner adds neither a probe nor `starts_alone`
            names.add(guest["id"])
    return names


@pytest.mark.proof
@pytest.mark.usefixtures("in_process")
@pytest.mark.parametrize("seed", SITES.values(), ids=SITES)
def test_the_printed_commands_complete_an_acceptance(seed: int) -> None:
    """That takes at most one run more than the site has nodes."""
    site = draw(seed)
    inventory = described(site, "spare")
    with lasting_site(inventory) as here:
        owner = Owner(here, inventory)
        while commands := owner.next_step():
            for words in commands:
                owner.type(words)
            assert owner.runs <= len(site.nodes) + 1, owner.typed
        finish = owner.completeness()
    assert finish["complete"], finish
    unproven = {one["id"]: one["why"] for one in finish["requirements"] if one["state"] != "proven"}
    print(f"{owner.runs} runs; accepted without proof: {unproven}")
    assert unproven.keys() <= may_lack_a_proof(site)
    assert {one["id"] for one in finish["requirements"]} >= {*site.nodes, *(one["id"] for one in site.kept_running)}


class Owner:
    """Types what the last ``pveha acceptance`` has printed, and pastes each consent that a plan proposes."""

    def __init__(self, here: LastingSite, inventory: dict[str, Any]) -> None:
        self._here = here
        self._inventory = inventory
        self._record: str | None = None
        """The output of ``pveha acceptance``, unless another command has followed it."""
        self.typed: list[list[str]] = []

    @property
    def runs(self) -> int:
        return sum(words[0] == "run" for words in self.typed)

    def next_step(self) -> list[list[str]]:
        """Return the commands of the first printed step; none once there is only the signature left.

        This owner changes nothing on the site, and so takes the signer's decision once that is offered.
        """
        record = self._here.type("acceptance", SITE).output if self._record is None else self._record
        steps = record.rpartition("\nnext:")[2].split("\nthen:")
        steps = [step for step in steps if "\n  pveha " in step] or [""]  # a repair has no command of ours
        first = next(
            (step for step in steps if re.search(r"^  pveha acceptance .* --accept ", step, re.MULTILINE)), steps[0]
        )
        return [shlex.split(line) for line in re.findall(r"^  pveha (.+)", first, re.MULTILINE)]

    def type(self, words: list[str]) -> None:
        assert words[0] == "run" or self.typed[-1:] != [words], f"{words} hasn't helped"
        self.typed.append(words)
        ended = self._here.type(*words, healthy=words[0] != "plan", limit=LIMIT)
        self._record = ended.output if words[0] == "acceptance" else None
        if "--consent" in words:
            self._inventory |= YAML(typ="safe").load(signed(ended.output))
            self._here.write_inventory(self._inventory)

    def completeness(self) -> dict[str, Any]:
        records = self._here.reports.glob("*/acceptance/*/acceptance.json")
        # the site's clock stands still between commands, so several records have the same date
        newest = max(records, key=lambda path: path.stat().st_mtime_ns)
        return json.loads(newest.read_bytes())["completeness"]
