"""What people do about each state that HA doesn't leave by itself. The runbook and ``pveha assess`` both print it.

The commands rest on these facts of pve-ha-manager 5.2:

* Only an active LRM on the guest's node ends ``freeze``. The manager forgets an ``ignored`` guest in its next round,
  and later adds it on the node that has its file (Manager.pm, manage).
* ``ha-manager status`` shows ``ignored`` before the manager has seen that, but ``disabled`` only afterwards (Tools.pm,
  get_verbose_service_state).
* A guest in ``error`` accepts no state but ``disabled`` (API2/HA/Resources.pm, check_service_state).
* The manager follows the file of a stopped guest, and retries a ``recovery`` in every round (Manager.pm,
  next_state_stopped and next_state_recovery).
"""

from dataclasses import dataclass, replace
from shlex import quote


@dataclass(frozen=True, slots=True)
class WayOut:
    name: str
    title: str
    before: str
    """What the state means, and what must be true before anybody types the commands."""
    commands: tuple[str, ...]
    """Lines to paste together. Only the first has fields, so that people change a name in one place."""
    after: str
    guests: tuple[str, ...] = ()

    def filled_in(self, sid: str = "vm:NUMBER", node: str = "NODE") -> WayOut:
        first, *others = self.commands
        return replace(self, commands=(first.format(sid=quote(sid), node=quote(node)), *others))


_DISABLE = (
    "ha-manager set $sid --state disabled &&",
    'until ha-manager status | grep "^service $sid .*disabled"; do sleep 2; done &&',
)
_START = 'ha-manager set $sid --state started || echo "NOT STARTED: a check or a step failed."'

FROZEN = WayOut(
    "freeze",
    "A guest is in `freeze`, and its node doesn't return",
    "HA freezes guests while their node reboots, and never recovers them elsewhere. Look at the node's console first: "
    "once it has booted, HA starts them. If it can't boot, switch it off and keep it off. Go on only if it is "
    "certainly off, because nothing has fenced it, and the guest could run twice. Paste this on a node that has the "
    "guest's storage and enough memory. A replica will do, but lacks all writes since the last replication.",
    (
        "sid={sid} old={node}",
        r"""grep "\"$old\":" /etc/pve/.members | grep '"online": 0' &&""",
        "conf=$(cd /etc/pve/nodes/$old && ls */${sid#*:}.conf) &&",
        "ha-manager set $sid --state ignored &&",
        "while grep -qw $sid /etc/pve/ha/manager_status; do sleep 2; done &&",
        "mv /etc/pve/nodes/$old/$conf /etc/pve/local/$conf &&",
        _START,
    ),
    "The lines change nothing if the old node is a member again, or no longer has the guest. If they stop halfway, "
    "HA ignores the guest until you type the last one. Switch the old node on only after you have finished.",
)
LRM_STOPPED = WayOut(
    "freeze-online",
    "A guest is in `freeze`, and its node is online",
    "The guest may still run, so never move its file. If the node is neither rebooting nor installing updates, its "
    "LRM has stopped. Type this on that node.",
    ("systemctl start pve-ha-lrm",),
    "If the guest stays frozen, `journalctl -u pve-ha-lrm` says why.",
)
DISARMED = WayOut(
    "disarmed",
    "HA is disarmed",
    "Somebody has switched HA off for maintenance, so it recovers no guest and no watchdog resets a node. Arm it only "
    "if that work is over, and every missing node is certainly off.",
    ("ha-manager crm-command arm-ha",),
    "The guests of a missing node may stay in `freeze`, which has its own way out.",
)
NO_NODE = WayOut(
    "recovery",
    "A guest is in `recovery`",
    "HA has fenced the guest's node, but its rules allow none of the remaining nodes. Bring back an allowed node, or "
    "end its maintenance. If you can't, look for the guest in the rules.",
    ("cat /etc/pve/ha/rules.cfg",),
    "Add a node that has the guest's disks and devices with `ha-manager rules set node-affinity RULE --nodes OLD,NEW`. "
    "Suspend a rule that keeps guests apart with `ha-manager rules set resource-affinity RULE --disable 1`. Proxmox "
    "VE 8 has `ha-manager groupconfig` and `ha-manager groupset GROUP --nodes OLD,NEW` instead. HA then starts the "
    "guest by itself. Restore the rule when the old node is back.",
)
GIVEN_UP = WayOut(
    "error",
    "A guest is in `error`",
    "HA couldn't start or stop the guest, and has given up. Read the guest's last failed task, and fix what it "
    "reports. If the guest's node is missing, it must be certainly off. Then paste this on any node. It shuts the "
    "guest down if that still runs.",
    ("sid={sid}", *_DISABLE, _START),
    "If the cause remains, the guest returns to `error`.",
)
WITHOUT_DISK = WayOut(
    "no-disk",
    "A guest is in `error`, and its disk may be on another node",
    "Go on only if the failed task reports a missing volume or storage. Then HA has moved the guest away from its "
    "disk, and can't migrate it back. Bring back the node that has the disk, and put its name after `home=`. Paste "
    "this on the node where HA shows the guest now.",
    (
        "sid={sid} home=NODE",
        r"""grep "\"$home\":" /etc/pve/.members | grep '"online": 1' &&""",
        "conf=$(cd /etc/pve/local && ls */${sid#*:}.conf) &&",
        *_DISABLE,
        "(qm status ${sid#*:} || pct status ${sid#*:}) 2>&1 | grep 'status: stopped' &&",
        "mv /etc/pve/local/$conf /etc/pve/nodes/$home/$conf &&",
        _START,
    ),
    "The file moves only if the guest is stopped and that node is online. A node that has just returned may wait two "
    "minutes for its lock before it starts the guest. If the disk is lost, restore a backup.",
)
OF_GUESTS = (FROZEN, LRM_STOPPED, DISARMED, NO_NODE, GIVEN_UP, WITHOUT_DISK)

ROOM_LOST = WayOut(
    "room",
    "A room is lost",
    "A room without power and a cut between the rooms look the same from here, and a BMC that doesn't respond proves "
    "neither. Have somebody look at the other room, and type this in each room that still runs.",
    ("pvecm status",),
    "If one room has quorum, HA recovers its guests there, so force nothing. If none has, repair the link between the "
    "rooms or to the tiebreaker. Force quorum only as a last resort, in one room, and when every node outside it is "
    "certainly off. Pull their power cables, because they may boot when the power returns. Guests also need their "
    "storage in the remaining room. Afterwards, repair the link first, and then switch the nodes on one at a time.",
)
