"""The seconds that HA needs to recover a lost node's guests, as its timers allow them.

Sources: pve-ha-manager 5.2.0 (CRM.pm and LRM.pm, ``$max_time``; NodeStatus.pm, ``$fence_delay``), and measurements on
PVE 9.1.9.
"""

from typing import Final

ROUND: Final = 10.0
"""One round of the CRM or of an LRM."""

FENCE_DELAY: Final = 60.0
"""How long the CRM misses a node before it tries to fence it."""

LOCK: Final = 120.0
"""After its last renewal, a lock of the CRM or of an LRM expires (pve-cluster, pmxcfs/memdb.c, CFS_LOCK_TIMEOUT)."""

WATCHDOG_CLIENT: Final = 60
"""How long watchdog-mux waits for a client that doesn't feed it (watchdog-mux.c)."""

WATCHDOG_RESETS: Final = 10 + 2
"""From the last time that watchdog-mux fed the hardware: the timeout that it sets, and two for the reset."""

WATCHDOG_GIVEN_UP: Final = 10 + WATCHDOG_RESETS
"""From the moment that watchdog-mux gives a client up until the reset.

If it ends before the hardware's timeout, the kernel feeds the hardware once more (Linux, watchdog_dev.c and
ipmi_watchdog.c, when the device is closed). On Proxmox VE 9 that takes a second and a sync of the journal. On 8 it
happens when another client feeds, such as the CRM master.
"""

FENCED: Final = (120.0, 140.0)
"""From a node's loss until it is fenced. Its lock expires 120 s after its last renewal, up to a round before the loss,
and the CRM needs two tries to take it."""

MASTER_FENCED: Final = (170.0, 190.0)
"""The same for the CRM master. Its own lock must expire first, and only then does the fence delay begin."""

RESET: Final = 80.0
"""The most time from the failure of an HA daemon until the watchdog has reset its node: a round, 60 s in watchdog-mux,
and 10 s in the hardware."""

STARTED: Final = (0.0, 15.0)
"""From the fence until the new node starts a guest: its LRM's next round, and ``IDLE`` more if that was idle."""

IDLE: Final = 5.0
"""What an LRM without guests needs to take its lock."""

QUICK_START: Final = 3.0
"""The seconds of a start task that the time of a failover covers. What a guest needs beyond that comes on top."""

LOCK_TAKEN: Final = LOCK + 2 * IDLE + QUICK_START
"""From the moment at which a node's lock begins to age until its own LRM has started a guest. That needs two tries."""

LOCKS_ANEW: Final = LOCK_TAKEN - STARTED[1]
"""What the node with the lowest id adds to a failover if it rejoins just before its fence. It is then never fenced, and
decides itself when its lock expires. It counts from its own start (pve-cluster 9.1, pmxcfs/memdb.c,
memdb_update_locks; measured on PVE 9.3.1)."""

RELOCATED: Final = 60 + 2 * ROUND + QUICK_START
"""From the moment at which HA stops a container until it has started it on another node: the limit of its shutdown, and
a round of the CRM and of the LRM (pve-ha-manager 5.2.8, Resources/PVECT.pm)."""

HUNG_START: Final = 300.0
"""How long a VM's start waits for a missing zvol (pve-storage 9.1.7, ZFSPoolPlugin.pm, zfs_wait_for_zvol_link)."""

RECOVERED: Final = RESET + MASTER_FENCED[1] + STARTED[1]
"""The longest chain of these timers, from a failure until a guest starts."""

RELEASES: Final = 60 * ROUND
"""After its last guest, an LRM releases its lock and its watchdog (LRM.pm, ``$max_active_idle_rounds``)."""


def start_or_stop(memory: int) -> float:
    """Return the seconds for which Proxmox waits for the start or shutdown of a guest with that many bytes of memory.

    A start gets up to 4 s for each GiB (qemu-server 9.2.6, QemuServer/Helpers.pm, config_aware_timeout), and a shutdown
    180 s by default (pve-container 6.1.10, LXC/Migrate.pm).
    """
    return max(180.0, 4 * memory / 2**30)
