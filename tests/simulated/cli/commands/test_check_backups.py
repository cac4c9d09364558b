"""``pveha check`` and the backup server: each finding is a line that says what to do."""

import re

import pytest

from tests.simulated.cli.commands.cli_kit import ROOT, Done, Shell

pytestmark = pytest.mark.usefixtures("in_process")

DEMO = ROOT / "inventories" / "sim-hyperconverged.yml"


def check(shell: Shell, defects: str = "", **backup: str) -> Done:
    """What is said of the demo's site with these defects, and a backup server that is set so."""
    text = DEMO.read_text(encoding="utf-8").replace("defects: []", f"defects: [{defects}]")
    if backup:
        keys = ", ".join(f"{key}: {value}" for key, value in backup.items())
        text = text.replace("  seed: 1\n", f"  seed: 1\n  backup: {{{keys}}}\n")
    path = shell.place / "site.yml"
    path.write_text(text, encoding="utf-8")
    return shell.pveha("check", "-v", path)


@pytest.mark.slow
def test_a_server_that_is_well_is_told(shell: Shell) -> None:
    """The server, its datastore, our rights, and the cluster's storage."""
    done = check(shell)
    assert done.code == 0, done.out
    said = "\n".join(done.starting("OK"))
    for words in (
        r"Backup server 127\.0\.0\.1: Proxmox Backup Server 4\.1\.1, with the certificate that the inventory pins",
        r"Datastore main: \d+ of 4000 GiB used",
        r"Our token on datastore main: Datastore\.Audit",
        r"Storage pbs1 of the cluster: backs up to datastore main of \S+, as pve@pbs!cluster",
    ):
        assert re.search(words, said), said


@pytest.mark.slow
@pytest.mark.parametrize(
    ("defect", "finding"),
    [
        ("backup-verification-failed", "was verified: the newest backup of vm:101 failed its verification"),
        ("backup-owner-wrong", "vm:101 from the backup server: it belongs to root@pam"),
    ],
)
def test_what_is_wrong_with_backups_is_a_line_each(shell: Shell, defect: str, finding: str) -> None:
    """Each guest's finding by itself; other tests are not said to be refused for it."""
    done = check(shell, defect)
    assert done.code == 1, done.out
    assert sum(bool(re.search(finding, line)) for line in done.starting("NO")) == 1, done.out
    assert "will be rejected; no test will be refused" in done.lines[-1]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("defect", "finding"),
    [
        ("backup-unverified", "the newest backup of vm:101 hasn't been verified"),
        ("backup-too-old", r"the newest backup of vm:101 is 60\.\d h old, and the limit is 26 h"),
    ],
)
def test_old_backups_and_those_that_were_never_verified_are_a_warning(shell: Shell, defect: str, finding: str) -> None:
    done = check(shell, defect)
    assert done.code == 0, done.out
    assert any(re.search(finding, line) for line in done.starting("WARNING")), done.out


@pytest.mark.slow
def test_a_backup_that_is_older_than_the_inventory_allows_is_a_warning(shell: Shell) -> None:
    text = DEMO.read_text(encoding="utf-8").replace("defects: []", "defects: [backup-too-old]")
    path = shell.place / "site.yml"
    path.write_text(text.replace("\nbackup:\n", "\nbackup:\n  max_age: 30 h\n"), encoding="utf-8")
    done = shell.pveha("check", "-v", path)
    assert done.code == 0, done.out
    assert any("and the limit is 30 h" in line for line in done.starting("WARNING")), done.out


@pytest.mark.slow
def test_a_token_that_may_not_look_is_told_what_it_lacks(shell: Shell) -> None:
    """The privilege, and the command that gives it."""
    done = check(shell, token_lacks="[Datastore.Audit]")
    assert done.code == 1
    (red,) = done.starting("NO")
    assert "it has Datastore.Backup there, and Datastore.Audit is needed" in red
    assert "acl update /datastore/main DatastoreAudit --auth-id TOKEN" in red


@pytest.mark.slow
def test_a_guest_without_a_backup_is_told(shell: Shell) -> None:
    """The server itself, where it is a guest of the cluster, is backed up nowhere."""
    done = check(shell, guest="'vm:106'")
    assert done.code == 0
    assert any("vm:106 has no backup" in line for line in done.starting("WARNING"))
