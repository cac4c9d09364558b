"""The users and groups of every node, as in /etc/passwd and /etc/group.

Source: Debian's base-passwd 3.6, passwd.master and group.master.
"""

from dataclasses import dataclass

_NOLOGIN = "/usr/sbin/nologin"


@dataclass(frozen=True, slots=True)
class Account:
    """A user; ``gid`` is its only group."""

    name: str
    uid: int
    gid: int
    comment: str
    home: str
    shell: str = _NOLOGIN

    @property
    def line(self) -> str:
        """Its line in /etc/passwd."""
        return f"{self.name}:x:{self.uid}:{self.gid}:{self.comment}:{self.home}:{self.shell}\n"


ACCOUNTS = {
    account.name: account
    for account in (
        Account("root", 0, 0, "root", "/root", "/bin/bash"),
        Account("daemon", 1, 1, "daemon", "/usr/sbin"),
        Account("bin", 2, 2, "bin", "/bin"),
        Account("sys", 3, 3, "sys", "/dev"),
        Account("sync", 4, 65534, "sync", "/bin", "/bin/sync"),
        Account("games", 5, 60, "games", "/usr/games"),
        Account("man", 6, 12, "man", "/var/cache/man"),
        Account("lp", 7, 7, "lp", "/var/spool/lpd"),
        Account("mail", 8, 8, "mail", "/var/mail"),
        Account("news", 9, 9, "news", "/var/spool/news"),
        Account("uucp", 10, 10, "uucp", "/var/spool/uucp"),
        Account("proxy", 13, 13, "proxy", "/bin"),
        Account("www-data", 33, 33, "www-data", "/var/www"),
        Account("backup", 34, 34, "backup", "/var/backups"),
        Account("list", 38, 38, "Mailing List Manager", "/var/list"),
        Account("irc", 39, 39, "ircd", "/run/ircd"),
        Account("_apt", 42, 65534, "", "/nonexistent"),
        Account("nobody", 65534, 65534, "nobody", "/nonexistent"),
    )
}

GROUPS = {
    "root": 0, "daemon": 1, "bin": 2, "sys": 3, "adm": 4, "tty": 5, "disk": 6, "lp": 7, "mail": 8, "news": 9,
    "uucp": 10, "man": 12, "proxy": 13, "kmem": 15, "dialout": 20, "fax": 21, "voice": 22, "cdrom": 24, "floppy": 25,
    "tape": 26, "sudo": 27, "audio": 29, "dip": 30, "www-data": 33, "backup": 34, "operator": 37, "list": 38, "irc": 39,
    "src": 40, "shadow": 42, "utmp": 43, "video": 44, "sasl": 45, "plugdev": 46, "staff": 50, "games": 60, "users": 100,
    "nogroup": 65534,
}  # fmt: skip


def group_line(name: str) -> str:
    """Return a group's line in /etc/group."""
    return f"{name}:x:{GROUPS[name]}:\n"


FILES = {
    "/etc/passwd": "".join(account.line for account in ACCOUNTS.values()),
    "/etc/group": "".join(map(group_line, GROUPS)),
}
