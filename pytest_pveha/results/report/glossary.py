"""The report's glossary."""

from typing import Final

GLOSSARY: Final = (
    ("RTO", "Recovery time objective: how long a service may be down after a failure."),
    ("RPO", "Recovery point objective: how much of the latest data a failure may cost, as a time."),
    ("HA", "High availability: the cluster restarts a failed node's guests on other nodes by itself."),
    ("Guest", "A virtual machine (vm) or a container (ct)."),
    ("Quorum", "The majority of votes. Only the part of a cluster that has it may run guests."),
    ("Quorum device", "A vote outside the cluster that decides when both halves have the same number of votes."),
    ("Fencing", "Making sure that a lost node is off before its guests start elsewhere, so that none runs twice."),
    ("Watchdog", "A timer that resets its node unless the HA services keep restarting the timer."),
    ("CRM master", "The node that decides for the whole cluster where HA guests run."),
    ("LRM", "The service on each node that starts and stops its HA guests."),
    ("BMC", "A server's management controller. It can switch the server off when the system no longer responds."),
    ("OSD, mon", "Ceph's services for one disk, and for the map of the storage cluster."),
    (
        "Observed",
        "What had to respond for a time to end. Process: the guest's agent or kernel. Port: something accepted "
        "connections, which an application may do long before it works. Application: it answered a request.",
    ),
    (
        "Error bounds",
        "The range in which the true value surely is. If it includes the objective, we can't tell the result.",
    ),
    ("Proven", "The fault took effect, and every objective was met."),
    ("Not proven yet", "The test didn't run or finish, or a part of what its name promises didn't happen."),
    ("Can't tell", "What was observed doesn't show whether the objective was met, or the fault had no effect."),
    ("Failed", "An objective was missed, or the cluster could not be put back as it was found."),
    ("Step", "What a run does around its tests: checks, trials with test guests, and moves of production."),
)
"""Terms with their meanings, those of the field first, then those of this report."""
