"""The backup server's client: its login and its plain-text errors; against servers that lie, and the simulated one."""

import logging
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import AuthRefused, ProtocolError, SiteError, Unreachable, UsageError
from pytest_pveha.handles.backup.pbs import Pbs, may_restore
from pytest_pveha.handles.wire.pve_api import PveApi, Trust, pbs_api
from pytest_pveha.sim.servers.certs import Authority
from pytest_pveha.sim.servers.pbs_api import PbsServer
from tests.contract.https_kit import Answer, Server, Site, drip, reply, reset, stall, taking
from tests.contract.test_pve_api import SECRET, chunked, everything, hundred_megabytes
from tests.support.servers_kit import PlayingGate, small_site
from tests.support.stepped_clock import SteppedClock

TOKEN = "pveha@pbs!run"
CLOCK = LiveClock()


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Site:
    """Certificates, made once."""
    return Site(tmp_path_factory.mktemp("tls"))


def client(site: Site, *answers: Answer, secret: str = SECRET, clock: LiveClock = CLOCK) -> tuple[PveApi, Server]:
    """A client of a server that gives these answers."""
    server = Server(site, *answers)
    trust = Trust(fingerprints=(site.fingerprint,))
    return pbs_api("127.0.0.1", server.port, TOKEN, lambda: secret, trust, clock), server


def test_it_logs_in_as_the_backup_server_wants(site: Site) -> None:
    """The token's secret comes after a colon, which on PVE is an equals sign."""
    api, server = client(site, reply("200 OK", {"data": {"version": "3.2"}}))
    assert api.get("/version", deadline=CLOCK.deadline(10)).value == {"version": "3.2"}
    assert server.requests[0][1]["authorization"] == f"PBSAPIToken={TOKEN}:{SECRET}"


@pytest.mark.parametrize(
    ("status", "text", "error", "said"),
    [
        ("400 Bad Request", "no such datastore 'x'", ProtocolError, r"with 400 .*no such datastore 'x'"),
        (
            "401 Unauthorized",
            "authentication failed - invalid API token",
            AuthRefused,
            r"refused the API token .*authentication failed - invalid API token",
        ),
        (
            "403 Forbidden",
            "permission check failed - missing Datastore.Audit|Datastore.Backup on /datastore/main",
            AuthRefused,
            r"refused /version to the API token .*missing Datastore\.Audit",
        ),
        ("404 Not Found", "Path '/version' not found.", ProtocolError, "with 404"),
    ],
)
def test_an_error_in_plain_text_is_told(site: Site, status: str, text: str, error: type[SiteError], said: str) -> None:
    """The server's errors are no JSON, though they are called that: the body is the message."""
    api, _ = client(site, reply(status, text.encode(), "application/json;charset=UTF-8"))
    with pytest.raises(error, match=said):
        api.get("/version", deadline=CLOCK.deadline(10))


def test_version_4_is_read_like_version_3(site: Site) -> None:
    """Its datastores have a ``backend-type`` besides (the API viewer's schema of Proxmox Backup 4)."""
    status = {"avail": 300, "total": 1000, "used": 700, "backend-type": "filesystem"}
    version = {"release": "3", "repoid": "bdbb81c", "version": "4.2"}
    api, _ = client(site, reply("200 OK", {"data": version}), reply("200 OK", {"data": status}))
    server = Pbs(api, "pbs", "main", "")
    assert (server.version(CLOCK.deadline(10)), server.usage(CLOCK.deadline(10))) == ("4.2.3", (1000, 700))


def test_what_has_a_name_and_no_number_is_no_guests(site: Site) -> None:
    """Such a backup was made by hand with the server's own client, and keeps nobody from reading the others."""
    rows = [{"backup-type": "ct", "backup-id": name, "backup-time": 1, "size": 9} for name in ("fileserver", "102")]
    api, _ = client(site, reply("200 OK", {"data": rows}))
    assert [one.sid for one in Pbs(api, "pbs", "main", "").snapshots(CLOCK.deadline(10))] == ["ct:102"]


@pytest.mark.parametrize(
    ("answer", "said"),
    [
        (reply("200 OK", b"<html><title>nginx</title>", "text/html"), "no PBS reply"),
        (reply("502 Bad Gateway", b"<html>nginx", "text/html"), "an HTML page"),
        (reply("200 OK", b'{"data": NaN}'), "no PBS reply"),
        (reply("200 OK", b"[1]"), "no PBS reply"),
        (reply("200 OK", b'{"success": 1}'), "no PBS reply"),
        (reply("200 OK", b'{"data":' + b"[" * 100_000), "no PBS reply"),
        (chunked(hundred_megabytes), "answers more than"),
        (reply("302 Found", b"").replace(b"\r\n\r\n", b"\r\nLocation: https://evil.example/\r\n\r\n"), "no PBS API"),
        (reply("500 x", b"\x1b[2J" + b"y" * 100_000, "text/plain"), "500"),
        (reset, "closed the connection"),
    ],
)
def test_a_lying_server_is_refused_in_time(site: Site, answer: Answer, said: str) -> None:
    """A page for a reply, nesting without end, 100 MB, escapes: a printable SiteError, long before the deadline."""
    api, _ = client(site, answer)
    deadline = CLOCK.deadline(30)
    with pytest.raises(SiteError, match=said) as refused:
        api.get("/version", deadline=deadline)
    assert not deadline.expired()
    assert len(str(refused.value)) < 1500
    assert str(refused.value).isprintable()


@pytest.mark.parametrize("answer", [stall, drip], ids=["stall", "drip"])
def test_the_deadline_is_total(site: Site, answer: Answer) -> None:
    """Whatever keeps coming, or does not, the deadline ends it."""
    api, _ = client(site, answer)
    with pytest.raises(Unreachable, match="did not answer within the deadline"):
        api.get("/version", deadline=CLOCK.deadline(0.5))


@pytest.mark.parametrize(
    "answer",
    [
        reply("401 Unauthorized", f"PBSAPIToken={TOKEN}:{SECRET}".encode(), "text/plain"),
        reply("400 Bad Request", f"you sent {SECRET}".encode(), "text/plain"),
        reply("200 OK", f"you sent {SECRET}".encode()),
        reset,
        stall,
    ],
    ids=["401", "400", "page", "reset", "silence"],
)
def test_the_secret_is_nowhere(site: Site, caplog: pytest.LogCaptureFixture, answer: Answer) -> None:
    """With every logger at DEBUG the token's secret is in no log line and no exception."""
    caplog.set_level(logging.DEBUG)
    caplog.set_level(logging.DEBUG, logger="proxmoxer.core")
    clock = SteppedClock()
    api, _ = client(site, taking(3, clock, answer), clock=clock)
    with pytest.raises(SiteError) as seen:
        api.get("/admin/datastore", deadline=clock.deadline(3))
    trace = seen.value.__traceback__
    assert trace is not None
    assert SECRET not in everything(seen.value.with_traceback(trace.tb_next))  # this frame holds the answer
    assert SECRET not in caplog.text


def test_another_certificate_is_refused_before_the_token_is_sent(site: Site) -> None:
    """A renewed or foreign certificate is told with where its owner reads it."""
    _, server = client(site, reply("200 OK", {"data": 1}))
    trust = Trust(fingerprints=("ab" * 32,), shown_by="`proxmox-backup-manager cert info` there")
    api = pbs_api("127.0.0.1", server.port, TOKEN, lambda: SECRET, trust, CLOCK)
    with pytest.raises(AuthRefused, match="proxmox-backup-manager cert info"):
        api.get("/version", deadline=CLOCK.deadline(10))
    assert server.requests == []


def test_a_malformed_secret_is_not_printed(site: Site) -> None:
    """A secret with a line end is refused without being shown."""
    api, _ = client(site, reply("200 OK", {"data": 1}), secret=SECRET + "\n")
    with pytest.raises(UsageError, match="its secret") as caught:
        api.get("/version", deadline=CLOCK.deadline(10))
    assert SECRET not in everything(caught.value)


# --- the simulated one -----------------------------------------------------------------------------------------------


class Played:
    """The simulated server on a port of its own, and a client of it."""

    def __init__(
        self, folder: Path, *, token: str = TOKEN, secret: str = SECRET, store: str = "main", space: str = ""
    ) -> None:
        world = small_site(backup={"storage": "pbs1", "token_lacks": (), "namespace": "prod", "encrypted": True})
        self.gate = PlayingGate(world)
        authority = Authority("backup")
        context: ssl.SSLContext = authority.issue("pbs").server_context(folder)
        self.server = PbsServer(self.gate, context, TOKEN, SECRET)
        self.server.start()
        (folder / "ca.pem").write_bytes(authority.pem)
        api = pbs_api(
            "127.0.0.1", self.server.port.port, token, lambda: secret, Trust(ca_file=folder / "ca.pem"), CLOCK
        )
        self.api = api
        self.pbs = Pbs(api, "127.0.0.1", store, space)


@pytest.fixture
def played(tmp_path: Path) -> Iterator[Played]:
    """The server as it should be asked."""
    made = Played(tmp_path, space="prod")
    yield made
    made.server.port.close()


def test_the_simulated_server_is_read(played: Played) -> None:
    """Version, usage, and each guest's snapshots with verify state, owner, key and files, the newest first."""
    assert played.pbs.version(CLOCK.deadline(10)) == "4.1.1"
    total, used = played.pbs.usage(CLOCK.deadline(10))
    assert 0 < used < total
    every = played.pbs.snapshots(CLOCK.deadline(10))
    assert {one.sid for one in every} == {"vm:101", "vm:102", "vm:103"}
    mine = played.pbs.snapshots(CLOCK.deadline(10), "vm:101")
    assert [one.sid for one in mine] == ["vm:101"] * 3
    assert mine[0].taken - mine[1].taken == 86400
    assert (mine[0].owner, mine[0].verification) == ("pve@pbs!cluster", "ok")
    assert mine[0].verified == mine[0].taken + 7200
    assert mine[0].key.startswith("e9:04")
    assert "drive-scsi0.img.fidx" in mine[0].files


@pytest.mark.parametrize(
    ("how", "said"),
    [
        ({"secret": "wrong-secret-here"}, "authentication failed"),
        ({"token": "pveha@pbs!other"}, "authentication failed"),
        ({"store": "none"}, r"missing Datastore\.Audit\|Datastore\.Backup on /datastore/none"),
        ({"space": "elsewhere"}, "datastore main has no namespace 'elsewhere'; correct backup.pbs.namespace"),
    ],
)
def test_the_simulated_server_refuses(tmp_path: Path, how: dict[str, str], said: str) -> None:
    """A wrong token, datastore or namespace is refused in the server's words."""
    made = Played(tmp_path, **how)  # type: ignore[arg-type]
    with pytest.raises(SiteError, match=said):
        made.pbs.snapshots(CLOCK.deadline(10))
    made.server.port.close()


def test_an_unfinished_snapshot_is_left_out(played: Played) -> None:
    """It has no size yet."""
    played.gate.world.pbs.snapshots[0].finished = False
    assert len(played.pbs.snapshots(CLOCK.deadline(10), "vm:101")) == 2


def test_a_token_without_rights_is_refused(played: Played) -> None:
    """403, with the privileges that one of would suffice, and the path."""
    from pytest_pveha.sim.world.pbs import Pbs as World

    world: World = played.gate.world.pbs
    assert world.spec is not None
    object.__setattr__(world.spec, "token_lacks", ("Datastore.Audit", "Datastore.Backup"))
    with pytest.raises(AuthRefused, match=r"missing Datastore\.Audit\|Datastore\.Backup on /datastore/main/prod"):
        played.pbs.snapshots(CLOCK.deadline(10))
    with pytest.raises(AuthRefused, match=r"permission check failed\. "):
        played.pbs.usage(CLOCK.deadline(10))
    assert played.pbs.rights(CLOCK.deadline(10)) == frozenset()


def test_without_the_right_to_audit_only_own_backups_are_listed(played: Played) -> None:
    """And the cluster's belong to another token: the list is empty, and nothing is refused."""
    assert played.gate.world.pbs.spec is not None
    object.__setattr__(played.gate.world.pbs.spec, "token_lacks", ("Datastore.Audit",))
    assert played.pbs.snapshots(CLOCK.deadline(10)) == ()
    assert played.pbs.rights(CLOCK.deadline(10)) == {"Datastore.Backup"}


@pytest.mark.parametrize("start", ["0000B000", "1000F0F0A"])
def test_a_verification_tells_its_moment_after_a_long_uptime_too(site: Site, start: str) -> None:
    """After 497 days the start of the server's process has nine digits."""
    upid = f"UPID:pbs:00000A10:{start}:00000012:69572D40:verificationjob:main:root@pam:"
    row = {"backup-type": "vm", "backup-id": "101", "backup-time": 1767319200, "size": 9}
    api, _ = client(site, reply("200 OK", {"data": [{**row, "verification": {"state": "ok", "upid": upid}}]}))
    (found,) = Pbs(api, "pbs", "main", "").snapshots(CLOCK.deadline(10))
    assert (found.verification, found.verified) == ("ok", 0x69572D40)


@pytest.mark.parametrize(
    ("user", "owner", "allowed"),
    [
        ("pve@pbs!cluster", "pve@pbs!cluster", True),
        ("pve@pbs", "pve@pbs!cluster", True),  # a user owns what its tokens backed up
        ("root@pam", "pve@pbs!cluster", True),
        ("pve@pbs!cluster", "pve@pbs", False),
        ("pve@pbs!cluster", "pve@pbs!old", False),
        ("root@pam!cluster", "pve@pbs", False),  # root's tokens have only what they were given
    ],
)
def test_who_may_restore_whose_backups(user: str, owner: str, allowed: bool) -> None:
    """As the server's reader decides without Datastore.Read (proxmox-backup 3.2.4, src/api2/reader/mod.rs)."""
    assert may_restore(user, owner) is allowed
