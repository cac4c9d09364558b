"""An iSCSI array with two portals (tgt), and a Debian node that uses its LUN through multipath and LVM."""

from clusters import eventually
from debian_node import DebianNode
from lab import Lab

PORTALS = {"san0": "10.77.8.200", "san1": "10.77.9.200"}
"""The array's address in each storage network."""
TARGET = "iqn.2003-01.example:array"
WWID = "360000000000000000e00000000010001"
"""What tgt calls LUN 1 of target 1."""
GROUP = "san"
VOLUME = "/dev/san/scratch"


def san_addresses(number: int) -> dict[str, str]:
    """Return the addresses of that node in the storage networks."""
    return {network: f"{portal.rpartition('.')[0]}.{number}/24" for network, portal in PORTALS.items()}


class Array:
    """The storage networks and the machine ``array``, which serves one LUN in both."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        for network in PORTALS:
            lab.network(network)
        self.machine = lab.machine("array", {network: f"{portal}/24" for network, portal in PORTALS.items()})
        self.machine.start()
        self.machine.run("truncate", "-s", "256M", "/run/lun")
        self.machine.daemon("tgtd", "-f", "--iscsi", ",".join(f"portal={each}:3260" for each in PORTALS.values()))
        admin = ("tgtadm", "--lld", "iscsi", "--op")
        eventually(lambda: "iscsi" in self.machine.run(*admin, "show", "--mode", "sys", check=False), what="tgtd")
        self.machine.run(*admin, "new", "--mode", "target", "--tid", "1", "-T", TARGET)
        self.machine.run(*admin, "new", "--mode", "logicalunit", "--tid", "1", "--lun", "1", "-b", "/run/lun")
        self.machine.run(*admin, "bind", "--mode", "target", "--tid", "1", "-I", "ALL")

    def silence(self, *networks: str) -> None:
        """Drop the packets of the portals in these networks, and only of these."""
        for network in PORTALS:
            self._lab.plug("array", network, connected=network not in networks)

    def attach(self, node: DebianNode) -> None:
        """Log the node in at both portals, and create the map, the volume group and one volume."""
        configure(node, "queue")
        for portal in PORTALS.values():  # tgt names only the portal that was asked
            node.run("iscsiadm", "-m", "discovery", "-t", "sendtargets", "-p", portal)
        node.run("iscsiadm", "-m", "node", "--login")
        add_map(node)
        node.run("vgcreate", GROUP, f"/dev/mapper/{WWID}")
        node.run("lvcreate", "-L", "16M", "-n", VOLUME.rpartition("/")[2], GROUP)


def add_map(node: DebianNode) -> None:
    """Add the LUN to multipath, and wait for its map."""
    node.run("multipath", "-a", WWID)
    node.run("multipathd", "reconfigure")
    eventually(lambda: working_paths(node) == len(PORTALS), what="the map has both paths")
    node.run("udevadm", "settle")


def configure(node: DebianNode, no_path_retry: str) -> None:
    """Give multipathd that ``no_path_retry``, or none if it is empty. All else is Debian's default."""
    setting = f"    no_path_retry {no_path_retry}\n" if no_path_retry else ""
    node.write("/etc/multipath.conf", f"defaults {{\n{setting}}}\n")
    node.run("multipathd", "reconfigure", "all")
    eventually(lambda: " idle" in node.run("multipathd", "show", "daemon", check=False), what="multipathd is idle")


def working_paths(node: DebianNode) -> int:
    """Return how many paths both the kernel and multipathd's checker call good."""
    return node.run("multipathd", "show", "paths", "raw", "format", "%t %T", check=False).count("active ready")
