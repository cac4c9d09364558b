"""The plan announces the e-mails of replication jobs whose target it takes down."""

from types import SimpleNamespace

import pytest

from pytest_pveha.handles.storage.replication import Job
from pytest_pveha.run.planning.notices import replication_mails
from tests.support.fake_site import fake_observer


@pytest.mark.parametrize(("loses_a_node", "disabled", "lines"), [(True, False, 1), (True, True, 0), (False, False, 0)])
def test_only_an_enabled_job_fails_while_a_node_is_down(loses_a_node: bool, disabled: bool, lines: int) -> None:
    job = Job("101-0", 101, "pve1", "pve2", "*/15", disabled, removing=False)
    observer = fake_observer(replication=dict(jobs={job.id: job}))
    test = SimpleNamespace(footprint=SimpleNamespace(may_boot=loses_a_node))
    assert len(list(replication_mails(observer, [test]))) == lines
