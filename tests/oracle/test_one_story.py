"""The oracle notices when terminal, verdict and exit code disagree."""

import pytest

from tests.oracle.forgery import Records

ACCEPTED = "verdict: ACCEPTED (SIMULATED). All is well."


@pytest.fixture
def loss(tmp_path):
    records = Records(tmp_path)
    records.power_loss()
    records.verdict["left"]["compared"] = True
    return records


@pytest.mark.parametrize(
    ("verdict", "code", "output", "broken"),
    [
        ("accepted (simulated)", 0, ACCEPTED, set()),
        ("not proven", 6, "verdict: NOT PROVEN. It was stopped.", set()),
        ("dirty", 7, "the cluster is DIRTY: so\nverdict: DIRTY. So.", set()),
        ("accepted", 0, f"the cluster is\n  DIRTY: so\n{ACCEPTED}", {"two-stories"}),
        ("rejected", 1, ACCEPTED, {"two-stories"}),
        ("rejected", 7, "verdict: REJECTED. So.", {"two-stories"}),
        ("dirty", 1, "verdict: DIRTY. So.", {"two-stories"}),
    ],
)
def test_terminal_verdict_and_exit_code_agree(loss, verdict, code, output, broken):
    loss.verdict["verdict"] = verdict
    assert loss.broken(code, output) == broken


@pytest.mark.parametrize("left", [{"differences": ["storage nas on pve3: active → not active"]}, {"compared": False}])
def test_an_accepted_run_has_found_the_site_as_it_was(loss, left):
    loss.verdict["left"] |= left
    assert loss.broken(0, ACCEPTED) == {"two-stories"}


def test_an_accepted_run_leaves_nothing_to_heal(loss):
    assert loss.broken(0, ACCEPTED, stays_open=True) == {"two-stories"}


@pytest.mark.parametrize(("users", "broken"), [([], set()), (["vm:101"], {"false-pass"})])
def test_only_a_storage_without_guests_may_be_lost(loss, users, broken):
    loss.event(460, "storage_lost", storage="nas", nodes=["pve3"], used_by=users)
    assert loss.broken(0, ACCEPTED) == broken
