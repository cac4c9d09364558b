"""A consent gets into the inventory only with the cluster's name, and changes nothing else in the file."""

import io
from dataclasses import replace

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli import grant_consent
from pytest_pveha.inventory import load, node_digest
from pytest_pveha.inventory.one_off import needs_copy, original_of

HEAD = """\
# Jürgen's cluster
site:    {name: lab}   # as in the wiki
cluster: {name: prod}
nodes: {pve1: {}, pve2: {}, pve3: {}}
"""
TAIL = """
# what we promise
objectives: {tiers: {gold: {rto: 5 min}}}
simulator: {}
"""
BLOCK = f"""\
consent:
  destructive: true
  cluster: prod
  node_digest: {node_digest(["pve1", "pve2", "pve3"])}
  granted_by:   # who allows it
  ticket:   # the change ticket
  not_before: 2027-01-01T22:00:00+00:00
  not_after: 2027-01-02T00:00:00+00:00
  faults: [power]
  targets: all"""
OLD = grant_consent.approved(BLOCK, "Old", "T-1").replace("  faults", "  # ask Ann first\n  faults") + "\n"


@pytest.fixture
def answered(tmp_path, monkeypatch):
    def offer(content, answers):
        inventory = tmp_path / "site.yml"
        inventory.write_bytes(content)
        monkeypatch.setattr("sys.stdin", io.StringIO(answers))
        return grant_consent.offer(inventory, BLOCK), inventory

    return offer


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize(
    "text",
    [HEAD + TAIL, HEAD + TAIL.rstrip(), HEAD + TAIL + "...\n", HEAD + OLD + TAIL, OLD + HEAD + TAIL],
    ids=["new", "no last line end", "end of document", "replaced", "at the top"],
)
def test_the_file_keeps_its_other_lines(answered, text, line_end, encoding):
    written, inventory = answered(text.replace("\n", line_end).encode(encoding), "y\n\nBjörn: #1\n0815\nprod\n")
    consent = load(inventory).model.consent
    assert (written, consent.granted_by, consent.ticket) == (True, "Björn: #1", "0815")
    after = inventory.read_bytes().decode(encoding)
    assert HEAD.replace("\n", line_end) in after
    assert TAIL.replace("\n", line_end) in after
    assert after.count("ask Ann first") == text.count("ask Ann first")
    assert after.count("\n") == after.count(line_end)


def test_comments_behind_the_old_values_are_kept(answered):
    old = grant_consent.approved(BLOCK, "Old #1", "T-1").replace("consent:", "consent:  # see the wiki")
    old = old.replace("[power]", "[power]  # never the network").replace("T-1", "T-1  # Ann's mail")
    _, inventory = answered((HEAD + old + "\n" + TAIL).encode(), "y\nBo\nT-2\nprod\n")
    commented = [
        line for line in inventory.read_text().removeprefix(HEAD).removesuffix(TAIL).split("\n") if "#" in line
    ]
    assert commented == [
        "consent:  # see the wiki",
        "  # before: ticket: T-1  # Ann's mail",
        "  faults: [power]  # never the network",
    ]


@pytest.mark.parametrize("answers", ["\n", "n\n", "y\nAnn\n", "y\nAnn\nT-2\n\n", "y\nAnn\nT-2\nlab\n"])
def test_nothing_is_written_without_the_name_of_the_cluster(answered, answers):
    written, inventory = answered((HEAD + TAIL).encode(), answers)
    assert (written, inventory.read_text()) == (False, HEAD + TAIL)


def test_the_question_names_the_standing_consent_that_would_be_replaced(answered, capsys):
    window = '  window: {days: [fri], opens: "22:00", closes: "04:00", zone: UTC}\n  max_downtime: 10 min\n'
    answered((HEAD + OLD + window + "  purpose: acceptance\n" + TAIL).encode(), "n\n")
    assert "fri 22:00-04:00 UTC (ticket T-1)" in "".join(capsys.readouterr())


def test_an_answer_that_the_inventory_refuses_leaves_the_file_alone(answered, tmp_path):
    with pytest.raises(UsageError):
        answered((HEAD + TAIL).encode(), f"y\n{'A' * 5000}\nT-2\nprod\n")
    assert (tmp_path / "site.yml").read_text() == HEAD + TAIL


STANDING = OLD.replace("2027-01-02", "2028-01-02") + (
    '  window: {days: [fri], opens: "22:00", closes: "04:00", zone: UTC}\n  max_downtime: 10 min\n'
)


@pytest.mark.parametrize(
    ("consent", "written", "typed", "is_for_a_copy"),
    [
        (STANDING, "spare", "once", True),
        (STANDING, "all", None, True),
        (STANDING + "  production: all\n", "all", "all", True),
        (STANDING + "  production: all\n", "all", None, False),
        (STANDING, "spare", None, False),
        (OLD, "spare", "once", False),
    ],
)
def test_a_crash_never_gets_into_the_consent_of_a_job(tmp_path, consent, written, typed, is_for_a_copy):
    inventory = load(tmp_path / "site.yml", f"{HEAD}{consent}production: {written}\n{TAIL}".encode())
    assert needs_copy(replace(inventory, chosen=typed)) == is_for_a_copy


def test_the_copy_has_the_crash_in_both_places_and_leads_back_to_the_inventory(tmp_path):
    inventory = tmp_path / "site.yml"
    inventory.write_text(HEAD + STANDING + TAIL)
    block = grant_consent.approved(f"{BLOCK}\n  production: all", "Bo", "T-2")
    copy = load(grant_consent.write(inventory, block, "all"))
    assert (copy.model.production, copy.model.consent.production, copy.model.consent.window) == ("all", "all", None)
    assert (original_of(copy).path, inventory.read_text()) == (inventory, HEAD + STANDING + TAIL)
