"""Removes secrets from requests and replies before they are logged.

``redaction`` blanks our own secrets. A reply can also hold those of the site, which we know only by their name, form or
place. These rules blank too much rather than too little, so no code may parse their result.
"""

import json
import re
from contextlib import suppress
from functools import lru_cache

from pytest_pveha.base.errors import printable
from pytest_pveha.handles.wire.redaction import BLANK, scrub

_SECRET = (
    r"(?:pass(?:wd|word|phrase)?|pwd|secret|psk|community(?: ?string)?|credentials?|key|ticket"
    r"|token(?![\"':= ]+\d{1,6}(?:[\s,]|$)))"  # corosync's token is a timeout
    r"(?:[_-]?(?:in|out|hash|value|\d))?"
)
"""How the name of a secret setting ends."""
_FREE_TEXT = r"(?:description|comments?|notes|args|env|entrypoint|lxc\.environment[\w.]*|sshkeys|_cmdline)"
"""Settings in which people keep passwords under any name."""
_VALUE = r"""(?:"(?:\\.|[^"\\\n])*"|'[^'\n]*'|\S+)"""

_SECRET_NAME = re.compile(rf"{_SECRET}$|^{_FREE_TEXT}$", re.IGNORECASE)
_IN_ANY_TEXT = (
    re.compile(r"(-----BEGIN [A-Z ]*PRIVATE KEY-----).*?(?:-----END [A-Z ]*-----|\Z)", re.DOTALL),
    re.compile(r"(://)[^/\s:@]*:[^/\s]*(?=@)"),
    re.compile(r"(Authorization: )[^\n'\"]+"),
    re.compile(r"(AQ)[A-Za-z0-9+/]{36}=="),  # a key of Ceph
    re.compile(r"(\$(?:[156y]|2[aby])\$)[\w./$=]{12,}"),  # crypt(5)
    re.compile(
        rf"((?:ipmitool\b.{{0,200}}? -P|(?:sshpass|mysql|mariadb|fence_).{{0,200}}? -p|curl\b.{{0,200}}? -u) ?){_VALUE}"
    ),
    re.compile(rf"({_SECRET}\\?[\"']?[ \t]*[=:][ \t]*){_VALUE}", re.IGNORECASE),
    re.compile(rf"( -[\w-]{{0,40}}{_SECRET} +){_VALUE}", re.IGNORECASE),
)
_IN_REPLIES = (
    re.compile(rf"^([ \t]*(?:[\w.-]{{0,60}}{_SECRET}|{_FREE_TEXT})[ \t:=]+).+", re.IGNORECASE | re.MULTILINE),
    re.compile(rf"( --?{_FREE_TEXT}[ =]| COMMAND=| CMD \().+"),  # log lines of qm, sudo and cron
    re.compile(r"^([ \t]*#).+", re.MULTILINE),  # a guest's notes are the comments of its configuration
)
_CLUSTER_FILES = re.compile(r"(?:^/etc/pve/\S+\.(?:conf|cfg|fw|cron):.*\n?)+", re.MULTILINE)
"""What grep prints of all configuration files, which a run only compares."""
_PROCESS = re.compile(r"^( *\d+ +\d+ +\S+(?: -id \d+| -F -n \d+)?) .+", re.MULTILINE)
"""A line of ps: id, age, the program, a guest's number, and other arguments."""
_PRIVATE_REPLIES = (
    r"lxc-attach|pct exec|qm guest exec|/agent/(?:exec|file)",  # a guest's data
    r"cat /etc/(?:pve/priv/(?!pveha)|shadow)",  # a node's keys
    r"\bps (?:aux|-ef)",  # the arguments of all processes
    # We need only a few fields of the following replies.
    r"ipmitool lan print",  # the BMC's SNMP community
    r"iscsiadm -m session -P",  # CHAP logins
    r"(?:GET|pvesh get) /access/users",  # all users' names, addresses and old TOTP secrets
    r"(?:GET|pvesh get) /storage(?![/\w])",  # other vendors' plugins keep their logins under any name
)
_HAS_PRIVATE_REPLY = re.compile("|".join(_PRIVATE_REPLIES))

_passwords: tuple[str, ...] = ()


def remember(password: str) -> str:
    """Blank that password in transcripts, and return it. One like ADMIN must stay in the messages that we parse."""
    global _passwords
    if password not in _passwords:
        _passwords = tuple(sorted((*_passwords, password), key=len, reverse=True))
    return password


@lru_cache(maxsize=256)  # watchers repeat their requests
def has_private_reply(request: str) -> bool:
    """Return whether the reply to that command or API request must not be logged at all."""
    return _HAS_PRIVATE_REPLY.search(request) is not None


def safe_line(text: str) -> str:
    """Return a request or a message as one printable line without secrets."""
    return printable(_blanked(text, _IN_ANY_TEXT).replace("\n", "\\n"))


def safe_parameter(name: str, value: object) -> object:
    """Return the value of a request's parameter, unless its name says that it may be secret."""
    return BLANK if _SECRET_NAME.search(name) else value


def safe_reply(reply: object, request: str) -> str:
    """Return bytes, text or parsed JSON as printable lines without secrets."""
    if isinstance(reply, bytes | bytearray):
        reply = reply.decode(errors="replace")
    try:
        text = _safe_output(reply, request) if isinstance(reply, str) else _as_json(reply)
    except RecursionError:
        return "(nested too deeply)"
    return "\n".join(map(printable, text.rstrip().expandtabs().split("\n")))


def _safe_output(text: str, request: str) -> str:
    """Return a program's output without secrets. All of it or single lines may be JSON."""
    if document := _safe_document(text):
        return document
    text = _CLUSTER_FILES.sub("(the files of /etc/pve are left out)\n", text)
    if "pid=,etimes=,args=" in request:  # the output of ps: a process's arguments may hold passwords
        text = _PROCESS.sub(rf"\1 {BLANK}", text)
    # split off the lines that may be JSON
    parts = re.split(r"^([{\[].*[}\]])$", text, flags=re.MULTILINE)
    return "".join(_safe_document(part) or _safe_text(part) for part in parts)


def _safe_document(text: str) -> str:
    """Return the JSON in that text without secrets; empty if it isn't JSON."""
    if text.lstrip().startswith(("{", "[", '"')):
        with suppress(ValueError):
            return _as_json(json.loads(text))
    return ""


def _as_json(value: object) -> str:
    return "" if value is None else json.dumps(_safe_value(value), ensure_ascii=False, default=str)


def _safe_value(value: object) -> object:
    """Return a copy of parsed JSON in which the values of secret settings, and secrets inside texts, are blanked."""
    if isinstance(value, str):
        return _safe_text(value)
    if isinstance(value, list):
        if len(value) == 2 and isinstance(value[0], str) and _SECRET_NAME.search(value[0]):  # a raw setting of LXC
            return [_safe_text(value[0]), BLANK]
        return [_safe_value(item) for item in value]
    if not isinstance(value, dict):
        return value
    # a row of pending changes has a setting's name under "key", and one of Ceph's configuration under "name"
    is_setting = "value" in value or "pending" in value
    is_secret_setting = is_setting and _SECRET_NAME.search(str(value.get("key", value.get("name"))))
    safe = {}
    for name, item in value.items():
        if is_setting and name in ("key", "name"):
            is_secret = False
        else:
            is_timeout = name == "token" and str(item).isdecimal()  # corosync's token isn't a secret
            is_secret = bool(is_secret_setting or _SECRET_NAME.search(name)) and not is_timeout
        safe[_blanked(name, ())] = BLANK if is_secret else _safe_value(item)
    return safe


def _safe_text(text: str) -> str:
    return _blanked(text, (*_IN_ANY_TEXT, *_IN_REPLIES))


def _blanked(text: str, patterns: tuple[re.Pattern[str], ...]) -> str:
    """Blank known secrets, and all of each match but its first group."""
    for password in _passwords:
        text = text.replace(password, BLANK)
    text = scrub(text)
    for pattern in patterns:
        text = pattern.sub(rf"\g<1>{BLANK}", text)
    return text
