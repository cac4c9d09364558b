"""A record that rejects for an earlier run's failure is a failed entry, although all tests of this run pass."""

import json
from xml.etree import ElementTree

import pytest

from tests.proof.generated.first_nights import LIMIT
from tests.support.lasting_site import SITE, lasting_site
from tests.support.one_run import small_site

OWN = """import pytest
@pytest.mark.destructive(breaks="link-loss")
def test_own(cluster):
    assert not cluster.is_quorate
"""


@pytest.mark.slow
def test_the_record_fails_and_no_test() -> None:
    with lasting_site(small_site()) as site:
        own = site.folder / "test_own.py"
        own.write_text(OWN)
        assert site.type("run", SITE, own.name).returncode == 1
        own.unlink()
        ended = site.type("run", SITE, "--preset", "acceptance", limit=LIMIT)
        verdict = json.loads((site.latest / "verdict.json").read_text())["verdict"]
        failed_cases = ElementTree.parse(site.latest / "junit.xml").iterfind(".//*[failure]")
        failed = [case.get("name") for case in failed_cases]
    assert (ended.returncode, verdict.partition(" ")[0], failed) == (1, "accepted", ["record"]), ended.output
