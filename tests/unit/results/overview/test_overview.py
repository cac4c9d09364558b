"""What is due, and how it is told: in a calendar, on the page of all sites, and to Prometheus."""

from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from pathlib import Path

from icalendar import Calendar
from prometheus_client.parser import text_string_to_metric_families

from pytest_pveha.cli.commands.due import lines
from pytest_pveha.results.overview.calendar import calendar
from pytest_pveha.results.overview.index import INDEX, known_sites, page, write_index
from pytest_pveha.results.overview.metrics import write_metrics
from pytest_pveha.results.overview.site import AcceptanceState, DeclaredSite, DueFaults, RunSummary, SiteStatus

NOW = datetime(2026, 6, 1, 12, tzinfo=UTC)
DAY = 86400.0


def standing(name: str = "berlin", **more: object) -> SiteStatus:
    """A site that was accepted 80 days ago, and is due in ten."""
    run = RunSummary("r80", "20260313T120000Z-r80", "2026-03-13T12:00:00+00:00", "accepted", {"Recovery": 157.4})
    later = DueFaults(("power-cut as other",), "2026-06-11T12:00:00+00:00", "the interval is 90 days")
    base = SiteStatus(DeclaredSite(name, "c", False, 90 * DAY), run, (run,), run.at, 7, 12, (later,))
    return replace(base, **more)  # type: ignore[arg-type]


def test_a_site_without_any_proof_is_due() -> None:
    """Also if it has no run at all."""
    new = SiteStatus(DeclaredSite("new", "c", False, 90 * DAY))
    assert new.overdue(NOW)
    assert lines(new, NOW) == ["DUE         new: no run that counts has proven anything yet"]
    assert not standing().overdue(NOW)
    assert standing().overdue(NOW + timedelta(days=11))
    assert lines(standing(), NOW)[0] == "OK          berlin: next test due on 2026-06-11"


def test_what_no_run_can_prove_is_listed_although_nothing_is_due() -> None:
    site = standing(unprovable=("Clean reboot: The policy is freeze.",))
    assert not site.overdue(NOW)
    assert lines(site, NOW)[-1].endswith(site.unprovable[0])
    assert SiteStatus.from_json(site.to_json()).unprovable == site.unprovable


def test_the_calendar_can_be_read_by_others() -> None:
    """Each site has one event on its day; what is overdue is on today's; no character of a reason is lost."""
    why = "corosync.conf, ceph.conf; a \\ and a very long word: " + "ä€😀" * 40
    late = standing("höchst; wichtig", due=(DueFaults(("a", "b"), "2026-05-01T00:00:00+00:00", why),))
    content = calendar([standing(), late, SiteStatus(DeclaredSite("new", "c", False, 90 * DAY))], NOW)
    assert max(map(len, content.split(b"\r\n"))) <= 75
    assert b"\n" not in content.replace(b"\r\n", b"")
    read = Calendar.from_ical(content)
    assert read.errors == []
    events = read.walk("VEVENT")
    assert [event.errors for event in events] == [[], [], []]
    assert [event["DTSTART"].dt for event in events] == [date(2026, 6, 11), date(2026, 6, 1), date(2026, 6, 1)]
    assert str(events[1]["DESCRIPTION"]) == f"a, b: {why}"
    assert str(events[1]["SUMMARY"]) == "Test the high availability of höchst; wichtig"
    assert len({str(event["UID"]) for event in events}) == 3


def test_the_metrics_say_when_and_what(tmp_path: Path) -> None:
    """Moments in epoch seconds, one verdict that is 1, and no metric for what is unknown."""
    path = tmp_path / "pveha.prom"
    write_metrics(path, [standing(), SiteStatus(DeclaredSite("new", "c", True, 90 * DAY))], NOW)
    assert [file.name for file in tmp_path.iterdir()] == ["pveha.prom"]
    families = text_string_to_metric_families(path.read_text())
    samples = {
        (
            each.name,
            *(each.labels[name] for name in ("site", "simulated", "verdict", "figure") if name in each.labels),
        ): (each.value)
        for family in families
        for each in family.samples
    }
    berlin = ("berlin", "false")
    new = ("new", "true")
    assert samples["pveha_last_proof_timestamp_seconds", *berlin] == datetime(2026, 3, 13, 12, tzinfo=UTC).timestamp()
    assert ("pveha_last_proof_timestamp_seconds", *new) not in samples
    assert samples["pveha_recovery_seconds", *berlin, "Recovery"] == 157.4
    assert (samples["pveha_coverage_proven", *berlin], samples["pveha_coverage_total", *berlin]) == (7, 12)
    verdicts = {key[-1]: value for key, value in samples.items() if key[:3] == ("pveha_verdict", *berlin)}
    assert [name for name, value in verdicts.items() if value] == ["accepted"]
    assert {value for key, value in samples.items() if key[:3] == ("pveha_verdict", *new)} == {0}
    assert samples["pveha_due_timestamp_seconds", *new] == NOW.timestamp()


def test_a_regression_is_on_the_page_and_in_the_metrics(tmp_path: Path) -> None:
    """The site comes before other accepted ones. Only its last destructive run counts."""
    good = standing().tested[0]
    worse = replace(good, regression="Worse than run r1: guest start 26 s instead of 20 s.")
    sites = [standing("berlin", tested=(worse, good)), standing("zurich", tested=(good, worse))]
    text = page(sites, NOW)
    assert "2 clusters: 2 not accepted yet, 1 worse than before" in text
    assert text.index("zurich") < text.index(worse.regression) < text.index("berlin")
    write_metrics(tmp_path / "pveha.prom", sites, NOW)
    families = text_string_to_metric_families((tmp_path / "pveha.prom").read_text())
    (family,) = (family for family in families if family.name == "pveha_regression")
    assert {sample.labels["site"]: sample.value for sample in family.samples} == {"berlin": 0, "zurich": 1}


def test_a_site_has_one_answer_on_both_of_its_pages(tmp_path: Path) -> None:
    """Its last run was accepted, but its record is incomplete."""
    last_test = replace(standing().tested[0], on_test_guests=True)
    incomplete = AcceptanceState("not proven", False, "We can't say yet.", "Still open: db.")
    write_index(tmp_path, [standing(acceptance=incomplete, tested=(last_test,))], NOW)
    all_sites, own = ((folder / INDEX).read_text() for folder in (tmp_path, tmp_path / "berlin"))
    assert [("Not accepted yet" in text, "Accepted" in text) for text in (all_sites, own)] == [(True, False)] * 2
    assert own.index("test guests") < own.index("2 min 37 s")


def test_the_page_keeps_all_sites(tmp_path: Path) -> None:
    """A run writes its own site's row, and the page has the others' too. A damaged row is left out."""
    rejected = replace(standing().tested[0], verdict="rejected")
    write_index(tmp_path, [standing("zurich", tested=(rejected,)), standing("berlin")], NOW)
    write_index(tmp_path, [standing("<b>oslo")], NOW)
    (tmp_path / "berlin" / ".overview.json").write_text("{")
    assert [each.declared.site for each in known_sites(tmp_path)] == ["<b>oslo", "zurich"]
    assert known_sites(tmp_path)[0] == standing("<b>oslo")
    text = (tmp_path / INDEX).read_text()
    assert text.index("zurich") < text.index("&lt;b&gt;oslo") < text.index("berlin"), "the rejected one comes first"
    assert "<b>oslo" not in text
    assert "<style" not in text
    assert "style=" not in text
    assert "No run has written" in page([], NOW)
