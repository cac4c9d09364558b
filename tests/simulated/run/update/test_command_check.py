"""What is known to fail before anything moves. The programs here are stand-ins that contact nothing."""

import pytest

from pytest_pveha.run.update import command_check
from pytest_pveha.run.update.command_check import certain_failure


@pytest.fixture
def program(tmp_path):
    def write(name, script):
        (path := tmp_path / name).write_text(f'#!/bin/sh\necho "$*" >> {tmp_path}/calls\n{script}\n')
        path.chmod(0o755)
        return str(path)

    return write


def test_an_unknown_host_key_is_found_without_running_anything_on_the_node(program, tmp_path):
    ssh = program("ssh", "echo 'Host key verification failed.' >&2; exit 255")
    words = [ssh, "-qi", "key", "root@node", "-p22", "apt-get", "-y", "dist-upgrade"]
    assert certain_failure(words) == "Host key verification failed."
    last = (tmp_path / "calls").read_text().splitlines()[-1]
    assert last.startswith("-N ")
    assert last.endswith(" -qi key root@node -p22")


def test_an_ssh_that_stays_logged_in_is_fine(program, monkeypatch):
    monkeypatch.setattr(command_check, "LOGS_IN", 0.2)
    assert not certain_failure([program("ssh", 'test "$1" = -N && exec sleep 5; exit 255'), "root@node", "true"])


@pytest.mark.parametrize(
    ("script", "more", "why"),
    [
        ("echo '    hosts (0):'; echo '    hosts (1):'", [], ""),
        ("echo '    hosts (0):'", [], "no play has a host"),
        ("echo 'ERROR! the playbook could not be found' >&2; exit 1", [], "could not be found"),
        ("echo '    hosts (1):'", ["-K"], "asks for a password"),
    ],
)
def test_a_playbook_must_exist_and_have_a_host(program, script, more, why):
    found = certain_failure([program("ansible-playbook", script), "upgrade.yml", *more])
    assert (why in found, bool(found)) == (True, bool(why))


def test_no_other_program_is_run(program, tmp_path):
    assert not certain_failure([program("upgrade.sh", "exit 255"), "pve1"])
    assert not (tmp_path / "calls").exists()
