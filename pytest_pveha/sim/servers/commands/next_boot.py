"""What a node says of its next boot: the order of its units, the names of its cards, its ZFS pools.

Sources: systemd 252 and 257 in containers of Debian 12 and 13 (``systemd-analyze verify``); udev 257 (``udevadm``,
udev/net/link-config.c); OpenZFS 2.4, cmd/zdb/zdb.c (dump_cachefile) and zpool-list(8).
"""

from pytest_pveha.sim.servers.commands.registry import command, option
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.shell import Invocation, Result

CACHE = "/etc/zfs/zpool.cache"
_CARDS = "/sys/class/net/"
_DEFAULT_LINK = "/usr/lib/systemd/network/99-default.link"


@command("systemd-analyze")
def _systemd_analyze(call: Invocation) -> Result:
    """``systemd-analyze verify default.target``: it tells on its standard error which jobs a boot would drop."""
    if [word for word in call.args if not word.startswith("-")] != ["verify", "default.target"]:
        return Result(1, err="systemd-analyze: only `verify default.target` is played here\n")
    units: tuple[str, ...] = call.facts.world.points.ask("ordering_cycle", (), call.facts.node)
    if not units:
        return Result()
    first = f"{units[0]}: Found ordering cycle on {units[-1]}/start\n"
    others = "".join(f"{units[0]}: Found dependency on {unit}/start\n" for unit in (*units[:-1][::-1], units[-1]))
    end = f"{units[0]}: Job {units[-1]}/start deleted to break ordering cycle starting with {units[0]}/start\n"
    return Result(err=first + others + end)


@command("udevadm")
def _udevadm(call: Invocation) -> Result:
    """``udevadm`` about a card. Only ``net_id`` has its next name: the default .link file keeps the present one."""
    match call.args:
        case ["test-builtin", "net_id", path] if path.startswith(_CARDS):
            card = path.removeprefix(_CARDS)
        case ["test-builtin", "net_setup_link", path] if path.startswith(_CARDS):
            return Result(out=f"ID_NET_LINK_FILE={_DEFAULT_LINK}\nID_NET_NAME={path.removeprefix(_CARDS)}\n")
        case _:
            return Result(1, err="udevadm: only `net_id` and `net_setup_link` of a card are played here\n")
    name = call.facts.world.points.ask("card_name", card, call.facts.node, card)
    kind = "ONBOARD" if name.startswith("eno") else "PATH"
    return Result(out=f"ID_NET_NAMING_SCHEME=v257\nID_NET_NAME_MAC=enx360000000202\nID_NET_NAME_{kind}={name}\n")


def pools(facts: NodeFacts) -> dict[str, bool]:
    """The ZFS pools that the node has imported, and whether each is in its cache."""
    there = {"rpool": True} if any(store.kind == "zfs" for store in facts.world.storages) else {}
    return facts.world.points.ask("pools", there, facts.node)


@command("zpool")
def _zpool(call: Invocation) -> Result:
    """``zpool list -H -o name``."""
    if call.args[:1] != ["list"] or option(call.args, "-o") != "name" or "-H" not in call.args:
        return Result(2, err="zpool: only `list -H -o name` is played here\n")
    return Result(out="".join(f"{name}\n" for name in pools(call.facts)))


@command("zdb")
def _zdb(call: Invocation) -> Result:
    """``zdb -C``: the cache of pools."""
    if call.args != ["-C"]:
        return Result(1, err="zdb: only -C is played here\n")
    cached = [name for name, there in pools(call.facts).items() if there]
    if not cached:
        return Result(1, f"cannot open '{CACHE}': No such file or directory\n")
    return Result(out="".join(f"{name}:\n    version: 5000\n    name: '{name}'\n    state: 0\n" for name in cached))
