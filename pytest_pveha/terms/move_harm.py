"""What a move or a restart can do to a guest. The run finds it, and the judge counts it."""

from typing import Final

from pytest_pveha.terms.finding import Premise, define

AUDIT: Final = "moves"
"""The audit that says whether the guests were harmed."""

CRASHED: Final = define(
    "crashed-after-move",
    "{subject} crashed when we moved it from {source} to {target}",
    "Check the guest's file systems. Read the journal of {target}, and compare the CPUs and versions of both nodes",
)
SILENCED: Final = define(
    "silent-after-move",
    "{subject} stopped responding when we moved it from {source} to {target}",
    "Check that the switch port of {target} carries the guest's VLAN. If the guest froze, compare the CPUs and kernels "
    "of both nodes",
)
NOT_BACK: Final = define(
    "silent-after-start",
    "{subject} doesn't respond on {target}, where we had shut it down and started it again",
    "Look at the guest's console, and check that {target} passes its network's traffic",
)
SERVICES_LOST: Final = define(
    "services-lost-by-restart",
    "{subject} came back from our restart without {missing}, and a real failover would lose the same",
    "Start what is missing now. Then make sure that it starts at boot, for example with `systemctl enable`",
    "warning",
)
LOST_BY_CRASH: Final = define(
    "services-lost-by-crash",
    "{subject} came back from its crash without {missing}",
    "Start what is missing now, and read in the guest's journal why it didn't start. If it needs another guest, make "
    "it retry",
    disproves=Premise.NOTHING,
)
LOST: Final = (SERVICES_LOST.name, LOST_BY_CRASH.name)
"""The codes which say that a guest lacked a service after we had stopped it."""
UNHEARD: Final = define(
    "unheard-after-restart",
    "we restarted {subject}, and can't tell whether it has booted, because we heard no ARP packet from it",
    "Look at its console now. Before the next run, give it a probe under `guests`",
    "warning",
)
LEFT_DOWN: Final = (*LOST, UNHEARD.name)
"""The codes which say that our restart may have left something down."""
UNSEEN: Final = define(
    "moved-unseen",
    "we moved {subject}, and saw only that its process runs",
    "Check that it works. For the next run, install the QEMU guest agent in it, or list it under `guests` with a probe",
    "warning",
)
RING_SHAKEN: Final = define(
    "corosync-shaken-by-moves",
    "corosync on {subject} was disturbed while guests migrated, which can get a node fenced",
    "Give migrations a network of their own or a `bwlimit` in datacenter.cfg, or give corosync a link of its own",
    "warning",
)
NODE_LOST: Final = define(
    "node-lost-during-moves",
    "{subject} went down while we moved guests",
    "Run “pveha incident” to see why. If it was fenced, keep migrations off corosync's network",
)
