"""Bad news in the journals: production's words are known, what was declared is none, and silence is not good news."""

from collections.abc import Iterable
from dataclasses import replace

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import ProtocolError, UsageError
from pytest_pveha.faults.catalogue import FAULTS
from pytest_pveha.faults.expected_log_lines import FENCED
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import JournalLine, Node
from pytest_pveha.observe.answer import Answer
from pytest_pveha.observe.logs.bad_log_lines import HEADLINES, Expected, expected, quoted, scan, unexpected

LINES = {
    "watchdog-expired": ("watchdog-mux", "client (PID 1137) watchdog expired - disable watchdog updates"),
    "watchdog-near-miss": ("watchdog-mux", "client (PID 1137) watchdog was updated before expiring"),
    "watchdog-not-fed": ("pve-ha-lrm", "watchdog update failed - Broken pipe"),
    "lock-lost": ("pve-ha-lrm", "status change active => lost_agent_lock"),
    "manager-lock-lost": ("pve-ha-crm", "status change master => lost_manager_lock"),
    "fence-lock-lost": ("pve-ha-crm", "lost lock 'ha_agent_n3_lock - can't get cfs lock"),
    "fenced": ("pve-ha-crm", "node 'n3': state changed from 'unknown' => 'fence'"),
    "service-error": ("pve-ha-crm", "recovery policy for service vm:1 failed, entering error state. Failed nodes: n1"),
    "start-failed": ("pve-ha-lrm", "unable to start service vm:1"),
    "slow-round": ("pve-ha-lrm", "loop took too long (37 seconds)"),
    "quorum-lost": ("pmxcfs", "[status] notice: node lost quorum"),
    "member-lost": ("corosync", "  [TOTEM ] Failed to receive the leave message. failed: 3"),
    "token-late": ("corosync", "  [TOTEM ] Token has not been received in 2737 ms"),
    "link-down": ("corosync", "  [KNET  ] link: host: 2 link: 0 is down"),
    "retransmits": ("corosync", "  [TOTEM ] Retransmit List: 12 13"),
    "held-up": ("corosync", "  [MAIN  ] Process pause detected for 4012 ms, flushing membership messages."),
    "write-refused": ("pmxcfs", "[dcdb] crit: received write while not quorate - trigger resync"),
    "database-damaged": ("pmxcfs", "[database] crit: sqlite3_step failed: database disk image is malformed"),
    "out-of-memory": ("kernel", "Out of memory: Killed process 4242 (kvm) total-vm:9437184kB"),
    "hung": ("kernel", "INFO: task kworker/0:1:7 blocked for more than 122 seconds."),
    "crashed": ("kernel", "BUG: unable to handle page fault for address: ffffb1"),
    "program-crashed": ("kernel", "pmxcfs[1021]: segfault at 8 ip 0000649a sp 00007ffc error 4 in pmxcfs[649a+1b]"),
    "disk-failed": ("kernel", "I/O error, dev sda, sector 2048 op 0x1:(WRITE)"),
    "container-killed": ("systemd", "pve-container@108.service: Main process exited, code=killed, status=9/KILL"),
    "daemon-failed": ("systemd", "pve-ha-lrm.service: Failed with result 'signal'."),
    "nvme-reset": ("kernel", "nvme nvme0: controller is down; will reset: CSTS=0xffffffff, PCI_STATUS=0x10"),
    "file-system-damaged": ("kernel", "EXT4-fs error (device dm-1): ext4_lookup:1851: inode #2: comm ls: bad"),
    "raid-degraded": ("kernel", "md/raid1:md0: Disk failure on sda1, disabling device."),
    "zfs-errors": ("zed", "eid=12 class=checksum pool='rpool' vdev=sda3 algorithm=fletcher4 size=4096"),
    "card-hangs": ("kernel", "e1000e 0000:00:1f.6 eno1: Detected Hardware Unit Hang:"),
    "database-unwritten": ("pmxcfs", "[database] crit: commit transaction failed: disk I/O error"),
}
"""A line of each kind, as production writes it."""
EARLY = {
    "disk-dying": ("smartd", "Device: /dev/sda [SAT], FAILED SMART self-check. BACK UP DATA NOW!"),
    "disk-ageing": ("smartd", "Device: /dev/sdb [SAT], 8 Currently unreadable (pending) sectors"),
    "disk-retries": ("kernel", "critical medium error, dev sda, sector 2048 op 0x0:(READ) flags 0x0 phys_seg 1 prio"),
    "thin-pool-full": ("kernel", "device-mapper: thin: 252:4: switching pool to out-of-data-space (queue IO) mode"),
    "path-lost": ("multipathd", "checker failed path 8:16 in map mpatha"),
    "storage-silent": ("kernel", "nfs: server 10.0.0.9 not responding, still trying"),
    "card-flaps": ("kernel", "ixgbe 0000:01:00.0 eno1: NIC Link is Down"),
    "hardware-errors": ("kernel", "mce: [Hardware Error]: Machine check events logged"),
    "pcie-errors": ("kernel", "pcieport 0000:00:1c.0: PCIe Bus Error: severity=Corrected, type=Physical Layer"),
    "pcie-fatal": ("kernel", "ixgbe 0000:03:00.0: PCIe Bus Error: severity=Uncorrected (Fatal), type=Inaccessible"),
    "corosync-late": ("corosync", "  [MAIN  ] Corosync main process was not scheduled (@1768) for 4012.3 ms"),
    "mtu-wrong": ("corosync", "  [KNET  ] pmtud: possible MTU misconfiguration detected."),
    "qdevice-silent": ("corosync-qdevice", "Server didn't send echo reply message on time"),
    "messages-late": ("pmxcfs", "[status] notice: cpg_send_message retried 54 times"),
    "ceph-slow": (
        "ceph-osd",
        "2026-12-22T23:10:11.1+0000 7f1 -1 osd.3 41 get_health_metrics reporting 6 slow ops, old",
    ),
    "time-lost": ("chronyd", "Can't synchronise: no selectable sources"),
    "unit-dropped": ("systemd", "ceph.target: Job ceph-mon.target/start deleted to break ordering cycle"),
    "unit-failed": ("systemd", "backup.service: Failed with result 'exit-code'."),
}
"""What only announces harm, by the same words."""


MAKES = {fault.kind: fault.news for fault in FAULTS.values()}


def made_by(kind: str, victims: Iterable[str], *, majority: bool, changes: float = 0.0) -> list[Expected]:
    """What a fault of that kind makes."""
    return MAKES[kind].made_on(victims, majority=majority, changes=changes)


def line(unit: str, text: str) -> JournalLine:
    """One at some moment."""
    return JournalLine(100.0, unit, text)


def scanned(*journals: list[JournalLine] | str, declared: Iterable[Expected] = ()) -> Answer:
    """What a scan says of nodes n1, n2, … with these journals, or with that trouble reading them."""
    told = {f"n{number}": journal for number, journal in enumerate(journals, 1)}

    def read(node: Node) -> list[JournalLine]:
        journal = told[node.name]
        if isinstance(journal, str):
            raise ProtocolError(journal)
        return journal

    nodes = Nodes(Node(name, None, None, LiveClock(), ()) for name in told)
    return scan(nodes, read, declared)


def test_every_kind_has_its_line() -> None:
    """And whether it is harm, or announces it."""
    assert [name for name, kind in HEADLINES.items() if kind.early] == list(EARLY)
    assert HEADLINES.keys() == {*LINES, *EARLY}


@pytest.mark.parametrize("name", EARLY)
def test_what_announces_harm_is_none(name: str) -> None:
    """Its words are known, to no other kind, and no test fails for it."""
    told = line(*EARLY[name])
    assert [kind.name for kind in HEADLINES.values() if kind.matches(told)] == [name]
    assert unexpected("n1", [told] * 100, []) == []


@pytest.mark.parametrize("name", LINES)
def test_every_kind_of_news_is_known_by_production_s_words(name: str) -> None:
    """Each headline knows its line, and no other headline takes it."""
    unit, text = LINES[name]
    said = unexpected("n1", [line(unit, text)] * HEADLINES[name].at_least, [])
    assert len(said) == 1
    assert (said[0].code, said[0].subject, said[0].level) == (f"log-{name}", "n1", HEADLINES[name].level)
    assert said[0].details.startswith(f"{unit}: {' '.join(text.split())[:80]}")
    assert said[0].headline
    assert said[0].remedy


MEMCG = (
    "{0} invoked oom-killer: gfp_mask=0xcc0(GFP_KERNEL), order=0, oom_score_adj=0",
    "memory: usage 524288kB, limit 524288kB, failcnt 1042",
    "oom-kill:constraint=CONSTRAINT_MEMCG,nodemask=(null),cpuset=ns,mems_allowed=0,oom_memcg={1},task_memcg={1}/ns,"
    "task={0},pid=4242,uid=100000",
    "Memory cgroup out of memory: Killed process 4242 ({0}) total-vm:9437184kB, anon-rss:1kB, UID:100000",
    "oom_reaper: reaped process 4242 ({0}), now anon-rss:0kB, file-rss:0kB, shmem-rss:0kB",
)
"""What the kernel writes where a control group reaches its own limit (Linux 6.17, mm/oom_kill.c)."""


def kernel(texts: Iterable[str], *values: str) -> list[JournalLine]:
    """These lines of the kernel, with those values in them."""
    return [line("kernel", text.format(*values)) for text in texts]


def test_a_limit_of_its_own_is_a_containers_own_affair() -> None:
    """A container that reaches its memory limit harms no node; what kills a VM or a daemon of the cluster does."""
    own = kernel(MEMCG, "java", "/lxc/105")
    own.append(line("systemd", "backup.service: A process of this unit has been killed by the OOM killer."))
    own.append(line("systemd", "backup.service: Failed with result 'oom-kill'."))
    assert unexpected("n1", own, []) == []
    for program, group in (("kvm", "/qemu.slice/102.scope"), ("corosync", "/system.slice"), ("ceph-osd", "/x")):
        (said,) = unexpected("n1", kernel(MEMCG, program, group), [])
        assert (said.code, said.fields) == ("log-out-of-memory", {"lines": 2})
    vm = line("systemd", "102.scope: A process of this unit has been killed by the OOM killer.")
    assert len(unexpected("n1", [vm], [])) == 1


@pytest.mark.parametrize("constraint", ["NONE", "CPUSET", "MEMORY_POLICY"])
def test_a_node_without_memory_is_harmed_whatever_it_kills(constraint: str) -> None:
    """The kernel then takes from anybody: the next time it may be a VM."""
    texts = [text.replace("MEMCG", constraint).replace("Memory cgroup out", "Out") for text in MEMCG]
    assert len(unexpected("n1", kernel(texts, "java", "/"), [])) == 1


CRASHES = (
    "{0}[4242]: segfault at 8 ip 00007f1c sp 00007ffe error 4 in libc.so.6[7f1c+195] likely on CPU 3 (core 3)",
    "traps: {0}[4242] general protection fault ip:7f1c sp:7ffe error:0 in libc.so.6[7f1c+195]",
    "traps: {0}[4242] trap invalid opcode ip:7f1c sp:7ffe error:0 in libc.so.6[7f1c+195]",
)
"""What the kernel writes of a program that crashes (Linux 6.17, arch/x86/mm/fault.c and kernel/traps.c)."""


@pytest.mark.parametrize("crash", CRASHES)
def test_a_crash_of_a_users_program_is_none(crash: str) -> None:
    """Not even one called a general protection fault, as the kernel's own is; of what the cluster rests on it is."""
    assert unexpected("n1", kernel([crash], "php-fpm8.2"), []) == []
    rests_on = "kvm", "CPU 2/KVM", "corosync", "pmxcfs", "pve-ha-lrm", "watchdog-mux", "pveproxy worker", "ceph-mon"
    for program in rests_on:
        (said,) = unexpected("n1", kernel([crash], program), [])
        assert said.code == "log-program-crashed"
    thread = crash.replace("libc.so.6", "ceph-osd")
    assert len(unexpected("n1", kernel([thread], "tp_osd_tp"), [])) == 1


@pytest.mark.parametrize("oops", ["", "Oops: "])
def test_a_general_protection_fault_of_the_kernel_is_its_failure(oops: str) -> None:
    """It names no program, and the kernel counts it."""
    text = f"{oops}general protection fault, probably for non-canonical address 0xdead: 0000 [#1] SMP NOPTI"
    (said,) = unexpected("n1", kernel([text]), [])
    assert said.code == "log-crashed"


def test_who_wrote_it_counts() -> None:
    """The same words from a user's script are no news."""
    assert unexpected("n1", [line("backup.sh", text) for _, text in LINES.values()], []) == []


def test_a_few_retransmits_are_none() -> None:
    """Healthy networks lose a packet now and then."""
    assert unexpected("n1", [line(*LINES["retransmits"])] * 9, []) == []


@pytest.mark.parametrize("kind", [kind for kind, makes in MAKES.items() if makes.anywhere])
def test_what_was_lost_on_a_dead_link_is_sent_again(kind: str) -> None:
    """A burst of it is no harm where a link, or what carries it, is taken away and the ring goes on; else it is."""
    burst = [line(*LINES["retransmits"])] * 59
    harm = unexpected("n2", burst, made_by(kind, ["n1"], majority=True))
    goes_on = {"link-loss", "switch-loss", "switch-pulled", "feed-cut", "slow-network", "saturation"}
    assert bool(harm) is (kind not in goes_on)


def test_a_round_is_as_slow_as_the_membership_changes() -> None:
    """HA's daemons wait for a new membership: what it explains is no harm, what takes longer is, and so is any where
    no membership changes, or in less than the 30 s from which on they tell."""
    for wording in ("took", "take"):
        late, hung = (line("pve-ha-lrm", f"loop {wording} too long ({seconds} seconds)") for seconds in (37, 300))
        declared = made_by("power-cut", ["n1"], majority=True, changes=36.0)
        assert unexpected("n2", [late], declared) == []
        assert len(unexpected("n2", [late, hung], declared)) == 1
        assert len(unexpected("n2", [late], made_by("power-cut", ["n1"], majority=True, changes=12.0))) == 1
        assert len(unexpected("n2", [late], made_by("guest-killed", [], majority=True))) == 1


def test_what_was_declared_for_a_node_is_none_there_alone() -> None:
    """A partition's victim may say that its watchdog expired; another node may not."""
    lines = [line(*LINES["watchdog-expired"])]
    assert unexpected("n1", lines, made_by("partition", ["n1"], majority=True)) == []
    assert len(unexpected("n2", lines, made_by("partition", ["n1"], majority=True))) == 1
    assert unexpected("n2", lines, made_by("partition", ["n1"], majority=False)) == [], "who is left has no quorum"
    assert unexpected("n2", lines, expected(["watchdog-expired"])) == []


def fenced(*names: str) -> list[JournalLine]:
    """What a CRM says when it fences these nodes, not for the first time, as production writes it."""
    texts = ["service 'vm:101': state changed from 'started' to 'fence'"]
    for name in names:
        texts += [f"node '{name}': state changed from 'unknown' => 'fence'"]
        texts += [f"lost lock 'ha_agent_{name}_lock - can't get cfs lock"]
        texts += [f"fencing: acknowledged - got agent lock for node '{name}'"]
    return [line("pve-ha-crm", text) for text in texts]


def test_half_of_the_nodes_is_not_quorate_until_the_device_has_voted() -> None:
    """Of two nodes one is lost: the other may lose its lock for a moment. Where a majority is left nobody may."""
    lost = [line("pve-ha-lrm", "lost lock 'ha_agent_n2_lock - cfs lock update failed - Permission denied")]
    for kind in ("power-cut", "clean-reboot", "kernel-crash"):
        assert unexpected("n2", lost, made_by(kind, ["n1"], majority=False)) == []
        assert len(unexpected("n2", lost, made_by(kind, ["n1"], majority=True))) == 1
    assert len(unexpected("n2", lost, made_by("link-loss", ["n1"], majority=False))) == 1


@pytest.mark.parametrize("kind", [kind for kind, makes in MAKES.items() if makes.about_victims])
def test_a_fence_is_declared_for_the_victims_alone(kind: str) -> None:
    """Whoever says it: that a victim was fenced is none, that another node was is bad news."""
    declared = made_by(kind, ["n1"], majority=True)
    assert unexpected("n2", fenced("n1"), declared) == []
    assert {found.code for found in unexpected("n2", fenced("n1", "n3"), declared)} == {
        "log-fenced",
        "log-fence-lock-lost",
    }
    assert unexpected("n2", fenced("n3"), made_by(kind, ["n1"], majority=False)) == [], "everybody is a victim"
    assert unexpected("n2", fenced("n1", "n3"), [*declared, *made_by(kind, ["n3"], majority=True)]) == []


def test_a_scenario_declares_a_fence_of_its_victim_alone() -> None:
    """A clean reboot makes no fence; where the shutdown policy has one, the test says of whom."""
    declared = [*made_by("clean-reboot", ["n1"], majority=True), *expected(FENCED, about=["n1"])]
    assert unexpected("n2", fenced("n1"), made_by("clean-reboot", ["n1"], majority=True)) != []
    assert unexpected("n2", fenced("n1"), declared) == []
    assert unexpected("n2", fenced("n1", "n3"), declared) != []


def test_a_guest_that_waits_for_a_fence_follows_from_the_node() -> None:
    """Its line names no node: it is as good as what some journal says of nodes, and bad where none says anything."""
    declared = made_by("power-cut", ["n1"], majority=True)
    waiting = fenced()
    others = fenced("n1")
    assert len(unexpected("n2", waiting, declared)) == 1
    assert unexpected("n2", waiting, declared, {"fenced": frozenset({"n1"})}) == []
    assert scanned([], waiting, others, declared=declared).verdict == "yes"


def test_an_unknown_kind_is_refused() -> None:
    """A misspelt declaration would let everything through, or nothing."""
    with pytest.raises(UsageError, match="no news is called watchdog-expird; known are watchdog-expired, "):
        expected(["watchdog-expird"])


@pytest.mark.parametrize("kind", MAKES)
def test_what_faults_make_is_known(kind: str) -> None:
    """Each headline exists."""
    made_by(kind, ["n1"], majority=True)


def test_bad_news_is_told_with_its_node() -> None:
    """A warning about one node doesn't hide that another node's journal can't be read."""
    answer = scanned("the journal of n1 is lost", [line("watchdog-mux", "client (PID 9) watchdog is about to expire")])
    assert [(found.code, found.subject, found.level) for found in answer.findings] == [
        ("log-watchdog-near-miss", "n2", "warning"),
        ("log-incomplete", "n1", "unknown"),
    ]


def test_a_journal_that_is_not_whole_is_no_good_news() -> None:
    """One that can't be read can't be told, nor one of which journald dropped lines of a unit with bad news."""
    assert scanned([], "the journal of n2 is lost").verdict == "cant_tell"
    dropped = [
        line("systemd-journald", f"Suppressed 9 messages from {unit}") for unit in ("corosync.service", "x.service")
    ]
    assert scanned([dropped[0]]).verdict == "cant_tell"
    assert scanned([dropped[1]]).verdict == "yes"


def test_a_fault_explains_lines_until_its_recovery() -> None:
    """Before the fault and after the recovery the same line is harm, and the answer says which."""
    (down,) = (replace(each, since=200.0, until=300.0) for each in expected(["link-down"]))
    flap = LINES["link-down"]
    for at, harm in (
        (198.5, "when no fault explains it"),
        (199.5, ""),  # the node's clock may be a second off
        (300.0, ""),
        (301.0, "still after the recovery"),
    ):
        said = unexpected("n1", [JournalLine(at, *flap)], [down])
        assert [harm in each.details for each in said] == [True] * bool(harm)
    again = replace(down, since=400.0, until=500.0)
    assert unexpected("n1", [JournalLine(450.0, *flap)], [down, again]) == []


@pytest.mark.parametrize("text", ["link: host: {0} link: 0 is down", "link: host: 2 link: 0 is down"])
def test_a_fault_explains_a_number_of_lines(text: str) -> None:
    """The same line a thousand times is harm, whatever numbers it has."""
    lines = [line("corosync", text.format(number)) for number in range(1000)]
    declared = made_by("power-cut", ["n1"], majority=True)
    (said,) = unexpected("n2", lines, declared)
    assert said.code == "log-link-down"
    assert unexpected("n2", lines[:62], declared) == []


@pytest.mark.parametrize(
    ("link", "node", "text", "explained"),
    [
        (None, "n2", "host: 1 link: 0", True),
        (None, "n1", "host: 3 link: 1", True),
        (None, "n2", "host: 3 link: 0", False),
        (None, "n2", "host: 11 link: 0", False),
        (1, "n2", "host: 1 link: 1", True),
        (1, "n2", "host: 1 link: 0", False),
        (1, "n1", "host: 2 link: 0", False),
    ],
)
def test_a_fault_explains_only_the_links_that_it_takes(link: int | None, node: str, text: str, explained: bool) -> None:
    """Those are the links of its victim, and only that one if it cuts a single link. A switch explains every link."""
    ids = {"n1": 1, "n2": 2, "n3": 3}
    lines = [line("corosync", f"  [KNET  ] link: {text} is down")]
    declared = replace(MAKES["link-loss"], link=link).made_on(["n1"], majority=True, ids=ids)
    assert (unexpected(node, lines, declared) == []) is explained
    assert unexpected(node, lines, MAKES["switch-pulled"].made_on(["n1"], majority=True, ids=ids)) == []


def test_the_number_of_guests_is_not_limited() -> None:
    """Each guest of a fenced node has its own line."""
    lines = [
        line("pve-ha-crm", f"service 'vm:{number}': state changed from 'started' to 'fence'") for number in range(999)
    ]
    assert unexpected("n2", lines, made_by("power-cut", ["n1"], majority=True), {"fenced": frozenset({"n1"})}) == []


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("a  short line", "a short line"),
        (f"{'x' * 77} ERROR RECOVERY", f"{'x' * 77} ERROR…"),
        ("x" * 300, f"{'x' * 100}…"),
    ],
)
def test_a_long_line_is_quoted_up_to_the_end_of_a_word(text: str, shown: str) -> None:
    assert quoted(JournalLine(0.0, "pve-ha-lrm", text)) == f"pve-ha-lrm: {shown}"


def test_a_soft_lockup_only_warns() -> None:
    lockup = line("kernel", "watchdog: BUG: soft lockup - CPU#3 stuck for 26s! [kvm:1234]")
    assert [(finding.code, finding.level) for finding in unexpected("n1", [lockup], [])] == [("log-hung", "warning")]
