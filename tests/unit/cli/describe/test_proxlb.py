"""``pveha init`` proposes entries for ProxLB's tags, which work once the user has filled them in."""

from ruamel.yaml import YAML

from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.proxlb import propose_for_tags
from pytest_pveha.inventory.responsibility import NeverTouch
from pytest_pveha.inventory.workload import Service
from tests.support.fake_site import rows


def proposed(tags: dict[str, tuple[str, ...]]) -> Draft:
    draft = Draft({"nodes": {"pve1": {}, "PVE3": {}}})
    propose_for_tags([rows(sid, tags=own)[sid] for sid, own in tags.items()], draft)
    return draft


def test_guests_that_share_an_anti_affinity_tag_are_a_service() -> None:
    apart = ("plb_anti_affinity_dc",)
    draft = proposed({"vm:101": apart, "vm:102": ("plb_affinity_dc",), "ct:103": apart})
    entry = draft.notes["services",][-1].replace("ADDRESS", "192.0.2.1").replace("PORT", "53")
    service = Service.model_validate(YAML(typ="safe").load(entry)["plb-anti-affinity-dc"], strict=False)
    assert service.members == ("vm:101", "ct:103")
    assert draft.warnings


def test_pinned_guests_are_protected_by_their_tag() -> None:
    entry = proposed({"vm:101": ("plb_pin_pve3",)}).notes["consent",][-1]
    assert NeverTouch.model_validate(YAML(typ="safe").load(entry)["never_touch"], strict=False).guests == (
        "tag:plb_pin_pve3",
    )


def test_tags_without_an_effect_get_no_proposal() -> None:
    draft = proposed({"vm:101": ("plb_pin_gone", "plb_anti_affinity_alone", "web")})
    assert (draft.notes, draft.warnings) == ({}, [])
