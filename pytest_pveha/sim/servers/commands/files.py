"""Reads, writes, lists and tests files. Wording: GNU coreutils 9.7."""

import hashlib
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from fnmatch import fnmatchcase

from pytest_pveha.sim.servers import generated_files
from pytest_pveha.sim.servers.accounts import GROUPS
from pytest_pveha.sim.servers.commands.registry import command, option, options
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.luns import fabrics
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world.files import IS_FOLDER, NO_SUCH, FileTrouble, NodeFiles
from pytest_pveha.sim.world.model import FileEntry

_USRMERGE = re.compile(r"^/(?=s?bin/)")
"""Links to the folders below /usr (Debian, "usrmerge")."""
_GUESTS_FILE = re.compile(r"/etc/pve/nodes/(?P<node>[^/]+)/(?P<folder>qemu-server|lxc)/(?P<vmid>\d+)\.conf")
_SPECIAL = re.compile(r"\\?[+?|(){}]")
_CLASSES = {"space": r"\s", "blank": r" \t", "digit": r"\d", "alpha": "a-zA-Z", "alnum": "a-zA-Z0-9"}


def _files(facts: NodeFacts) -> NodeFiles:
    return facts.world.files[facts.node.name]


def _read(facts: NodeFacts, path: str) -> str:
    content = generated_files.content(facts, path)
    if content is not None:
        return content
    if generated_files.is_folder(facts, path):
        raise FileTrouble(IS_FOLDER)
    return _files(facts).read(path)


def _is_folder(facts: NodeFacts, path: str) -> bool:
    entry = _files(facts).find(path)
    return generated_files.is_folder(facts, path) or (entry is not None and entry.is_folder)


def _exists(facts: NodeFacts, path: str) -> bool:
    return (
        _is_folder(facts, path)
        or generated_files.content(facts, path) is not None
        or _files(facts).find(path) is not None
    )


def _split(args: list[str]) -> tuple[set[str], list[str]]:
    """Return the options, short or long, and the operands."""
    given_options = [arg for arg in args if arg.startswith("-") and arg not in ("-", "--")]
    names = {name for arg in given_options for name in ([arg] if arg.startswith("--") else arg[1:])}
    return names, [arg for arg in args if arg not in given_options and arg != "--"]


def _each(paths: Iterable[str], act: Callable[[str], None], complaint: str) -> Result:
    """Apply ``act`` to each path; if one fails, print ``complaint`` with its path and reason, and go on."""
    err = ""
    for path in paths:
        try:
            act(path)
        except FileTrouble as trouble:
            err += complaint.format(path=path, why=trouble) + "\n"
    return Result(1 if err else 0, err=err)


@command("cat")
def _cat(call: Invocation) -> Result:
    paths = [arg for arg in call.args if arg not in ("--", "-")]
    if not paths:
        return Result(out=call.input)
    out = ""
    err = ""
    for path in paths:
        try:
            out += _read(call.facts, path)
        except FileTrouble as trouble:
            err += f"cat: {path}: {trouble}\n"
    return Result(1 if err else 0, out, err)


@command("head")
def _head(call: Invocation) -> Result:
    match call.args:
        case ["-c", count, "/dev/zero"] if count.isdecimal():
            return Result(out="\0" * int(count))
        case ["-n", count] if count.isdecimal():
            return Result(out="".join(call.input.splitlines(keepends=True)[: int(count)]))
    return Result(1, err="head: only -c N /dev/zero, and -n N of its input, are played\n")


@command("tee")
def _tee(call: Invocation) -> Result:
    letters, paths = _split(call.args)
    text = call.input
    mode = 0o666 & ~call.umask
    done = _each(
        paths,
        lambda path: _files(call.facts).write(path, text, mode, append=bool(letters & {"a", "--append"})),
        "tee: {path}: {why}",
    )
    return Result(done.status, text, done.err)


@command("mkdir")
def _mkdir(call: Invocation) -> Result:
    letters, paths = _split(call.args)
    mode = 0o777 & ~call.umask
    if "m" in letters:
        mode = int(paths.pop(0), 8)
    parents = bool(letters & {"p", "--parents"})

    def make(path: str) -> None:
        if not (parents and generated_files.is_folder(call.facts, path)):
            _files(call.facts).make_folder(path, mode, parents=parents)

    return _each(paths, make, "mkdir: cannot create directory ‘{path}’: {why}")


@command("rm")
def _rm(call: Invocation) -> Result:
    letters, paths = _split(call.args)
    force = "f" in letters
    recursive = bool(letters & {"r", "R", "--recursive"})

    def remove(path: str) -> None:
        try:
            _files(call.facts).remove(path, recursive=recursive)
        except FileTrouble as trouble:
            if not (force and str(trouble) == NO_SUCH):
                raise

    return _each(paths, remove, "rm: cannot remove '{path}': {why}")


@command("rmdir")
def _rmdir(call: Invocation) -> Result:
    _, paths = _split(call.args)
    return _each(paths, _files(call.facts).remove_folder, "rmdir: failed to remove '{path}': {why}")


@command("mv")
def _mv(call: Invocation) -> Result:
    _, paths = _split(call.args)
    if len(paths) != 2:
        return Result(1, err="mv: missing file operand\n")
    old, new = paths
    if _moves_a_guest(call.facts, old, new):
        return Result()
    if not _exists(call.facts, old):
        return Result(1, err=f"mv: cannot stat '{old}': {NO_SUCH}\n")
    return _each(
        [old], lambda path: _files(call.facts).rename(path, new), f"mv: cannot move '{{path}}' to '{new}': {{why}}"
    )


def _moves_a_guest(facts: NodeFacts, old: str, new: str) -> bool:
    """Give the guest to another node if these paths say so (pve-docs 9.2, pmxcfs.adoc, "Recovery")."""
    world = facts.world
    named = _GUESTS_FILE.fullmatch(old)
    guest = world.guests.get(int(named["vmid"])) if named else None
    if named is None or guest is None or guest.config_node != named["node"] or not world.quorate(facts.node):
        return False
    target = next((node for node in world.nodes if new == f"/etc/pve/nodes/{node}/{named['folder']}/"), None)
    guest.config_node = target or guest.config_node
    return target is not None


@command("touch")
def _touch(call: Invocation) -> Result:
    _, paths = _split(call.args)
    mode = 0o666 & ~call.umask

    def touch(path: str) -> None:
        if not _is_folder(call.facts, path):
            _files(call.facts).write(path, "", mode, append=True)

    return _each(paths, touch, "touch: cannot touch '{path}': {why}")


@command("sync")
def _sync(call: Invocation) -> Result:
    _, paths = _split(call.args)
    if not paths:
        _files(call.facts).disk.sync_all()
        return Result()

    def sync(path: str) -> None:
        if not generated_files.is_folder(call.facts, path):
            _files(call.facts).sync(path)

    return _each(paths, sync, "sync: error opening '{path}': {why}")


@command("ls")
def _ls(call: Invocation) -> Result:
    letters, paths = _split(call.args)
    out = ""
    err = ""
    for path in paths or ["/root"]:
        if not _exists(call.facts, path):
            err += f"ls: cannot access '{path}': {NO_SUCH}\n"
        elif "d" in letters or not _is_folder(call.facts, path):
            out += f"{path}\n"
        else:
            there = {*_files(call.facts).names(path), *generated_files.names(call.facts, path)}
            names = [name for name in sorted(there) if letters & {"a", "A"} or not name.startswith(".")]
            out += "".join(f"{name}\n" for name in names)
    return Result(2 if err else 0, out, err)


@command("cmp")
def _cmp(call: Invocation) -> Result:
    """Compare two files silently: the status says the result (cmp(1), -s)."""
    _, paths = _split(call.args)
    if len(paths) != 2 or not all(_exists(call.facts, path) for path in paths):
        return Result(2)
    return Result(0 if _read(call.facts, paths[0]) == _read(call.facts, paths[1]) else 1)


@command("chmod")
def _chmod(call: Invocation) -> Result:
    mode, *paths = [arg for arg in call.args if not arg.startswith("-")] or ["0"]
    if not re.fullmatch(r"[0-7]{3,4}", mode):
        return Result(1, err=f"chmod: invalid mode: ‘{mode}’\n")

    def change(path: str) -> None:
        _files(call.facts).change_mode(path, int(mode, 8))

    return _each(paths, change, "chmod: cannot access '{path}': {why}")


@command("realpath", "readlink")
def _realpath(call: Invocation) -> Result:
    """``realpath PATH`` and ``readlink -f PATH``: the last name need not exist, with ``-m`` none (realpath(1))."""
    letters, paths = _split(call.args)
    out = ""
    err = ""
    for path in paths:
        path = _USRMERGE.sub("/usr/", path)
        parent = path.rstrip("/").rpartition("/")[0]
        if "m" in letters or path.startswith("/usr/") or _exists(call.facts, path) or _is_folder(call.facts, parent):
            out += f"{_files(call.facts).resolved(path)}\n"
        else:
            err += f"realpath: {path}: {NO_SUCH}\n"
    return Result(1 if err else 0, out, err)


@command("md5sum")
def _md5sum(call: Invocation) -> Result:
    return _summed(call, "md5")


@command("sha256sum")
def _sha256sum(call: Invocation) -> Result:
    return _summed(call, "sha256")


def _summed(call: Invocation, algorithm: str) -> Result:
    out = ""
    err = ""
    for path in _split(call.args)[1]:
        try:
            digest = hashlib.new(algorithm, _read(call.facts, path).encode(), usedforsecurity=False).hexdigest()
            out += f"{digest}  {path}\n"
        except FileTrouble as trouble:
            err += f"{algorithm}sum: {path}: {trouble}\n"
    return Result(1 if err else 0, out, err)


@command("cut")
def _cut(call: Invocation) -> Result:
    """Print one field of each line of the input."""
    field = option(call.args, "-f") or ""
    between = option(call.args, "-d") or "\t"
    if not field.isdecimal() or field == "0":
        return Result(1, err="cut: only -d CHARACTER -f NUMBER is played here\n")
    rows = [line.split(between) for line in call.input.splitlines()]
    return Result(out="".join(f"{row[int(field) - 1] if len(row) >= int(field) else ''}\n" for row in rows))


@command("stat")
def _stat(call: Invocation) -> Result:
    args = [word for arg in call.args for word in (("-L", "-c") if arg == "-Lc" else (arg,))]
    form = option(args, "-c", "--format")
    paths = [arg for at, arg in enumerate(args) if not arg.startswith("-") and args[at - 1] != "-c"]
    if form is None:
        return Result(1, err="stat: only -c FORMAT is understood\n")
    if "-f" in args:
        free = call.facts.world.points.ask("free_blocks", 59713347, call.facts.node)
        return Result(out=f"{free} 4096\n")
    out = ""
    err = ""
    for path in paths:
        if form == "%Y" and (lock := call.facts.world.pmxcfs.lock_at(call.facts.node, path)) is not None:
            out += f"{int(call.facts.world.utc_of(lock.changed, call.facts.world.nodes[lock.holder]))}\n"
            continue
        if not _exists(call.facts, path):
            err += f"stat: cannot statx '{path}': {NO_SUCH}\n"
            continue
        values = _told_of(call.facts, path)
        if unknown := [letter for letter in re.findall(r"%(\w)", form) if letter not in values]:
            err += f"stat: %{unknown[0]} is not played here\n"
            continue
        out += re.sub(r"%(\w)", lambda part, values=values: values[part[1]], form) + "\n"  # type: ignore[misc]
    return Result(1 if err else 0, out, err)


def _told_of(facts: NodeFacts, path: str) -> dict[str, str]:
    """Return stat(1)'s values for a file, by their format letter."""
    entry = _files(facts).find(path) or FileEntry(generated_files.content(facts, path), 0o644)
    group = "www-data" if path.startswith("/etc/pve") else "root"
    return {
        "a": f"{entry.mode:o}",
        "n": path,
        "s": str(len((entry.content or "").encode())),
        "F": "directory" if _is_folder(facts, path) else "regular file",
        "U": "root",
        "u": "0",
        "G": group,
        "g": str(GROUPS[group]),
    }


@command("test", "[")
def _test(call: Invocation) -> Result:
    args = [arg for arg in call.args if arg != "]"]
    wanted = True
    if args[:1] == ["!"]:
        args = args[1:]
        wanted = False
    facts = call.facts
    match args:
        case ["-d", path]:
            holds = _is_folder(facts, path)
        case ["-w", path] if path.startswith("/var/"):
            holds = _files(facts).takes(path)
        case ["-f" | "-r" | "-w", path]:
            holds = _exists(facts, path) and not _is_folder(facts, path)
        case ["-s", path]:
            holds = _exists(facts, path) and (_is_folder(facts, path) or bool(_read(facts, path)))
        case ["-e", path]:
            holds = _exists(facts, path)
        case ["-x", path]:
            entry = _files(facts).find(path)
            holds = _is_folder(facts, path) or (entry is not None and bool(entry.mode & 0o111))
        case ["-L" | "-h", path]:
            holds = _files(facts).is_link(path)
        case ["-n", text]:
            holds = bool(text)
        case ["-z", text]:
            holds = not text
        case [_, _]:
            holds = False
        case [left, "=" | "==", right]:
            holds = left == right
        case [left, "!=", right]:
            holds = left != right
        case _:
            return Result(2, err="bash: line 1: test: too many arguments\n")
    return Result(0 if holds == wanted else 1)


def _below(facts: NodeFacts, folder: str) -> list[str]:
    """The files below a folder, however deep, without what symbolic links lead to."""
    files = _files(facts)
    paths = [path for path in (*generated_files.guest_files(facts), *fabrics(facts)) if path.startswith(f"{folder}/")]
    for name in {*files.names(folder), *generated_files.names(facts, folder)}:
        path = f"{folder}/{name}"
        paths += _below(facts, path) if _is_folder(facts, path) else [path]
    return sorted(set(paths))


def _search_below(call: Invocation) -> Result:
    """``grep -r --include=NAMES --exclude-dir=NAME "" FOLDER``: every line, with its file's path."""
    given = {name: options(call.args, name) for name in ("--include", "--exclude-dir")}
    pattern, *folders = [arg for arg in call.args if not arg.startswith("-")] or [""]
    if pattern:
        return Result(2, err="grep: -r is played for the empty pattern only\n")
    out = ""
    for path in (path for folder in folders for path in _below(call.facts, folder)):
        *above, name = path.split("/")
        wanted = not given["--include"] or any(fnmatchcase(name, pattern) for pattern in given["--include"])
        if wanted and not set(above) & set(given["--exclude-dir"]):
            with suppress(FileTrouble):
                out += "".join(f"{path}:{line}\n" for line in _read(call.facts, path).splitlines())
    return Result(0 if out else 1, out)


@command("sed")
def _sed(call: Invocation) -> Result:
    """``sed -i -E /PATTERN/d FILE``, where the file is the configuration of a guest that was restored, and
    ``sed -i s/KEY=OLD/KEY=NEW/`` for a number among the scheduler's options."""
    match call.args:
        case ["-i", script, "/etc/pve/datacenter.cfg"] if said := re.fullmatch(r"s/(.+)=(\d)/\1=(\d)/", script):
            options = call.facts.world.pmxcfs.store.options
            if str(options.get("crs", {}).get(said[1])) == said[2]:
                options["crs"] = {**options["crs"], said[1]: int(said[3])}
            return Result()
        case ["-i", "-E", script, path] if script.startswith("/") and script.endswith("/d"):
            name = re.fullmatch(r"/etc/pve/.*/(\d+)\.conf", path)
            if name is None or generated_files.content(call.facts, path) is None:
                return Result(2, err=f"sed: can't read {path}: {NO_SUCH}\n")
            guest = call.facts.world.guests[int(name[1])]
            pattern = re.compile(script[1:-2])
            if guest.config is not None:
                guest.config = {key: text for key, text in guest.config.items() if not pattern.search(f"{key}: {text}")}
                return Result()
    return Result(1, err="sed: played only to delete lines of a restored guest's configuration\n")


@command("grep")
def _grep(call: Invocation) -> Result:
    if any(re.fullmatch(r"-[a-zA-Z]*[rR][a-zA-Z]*", arg) for arg in call.args):
        return _search_below(call)
    flags = "".join(arg[1:] for arg in call.args if re.fullmatch(r"-[a-zA-Z]+", arg))
    rest = [arg for arg in call.args if not re.fullmatch(r"-[a-zA-Z]+|--", arg)]
    if not rest:
        return Result(2, err="Usage: grep [OPTION]... PATTERNS [FILE]...\n")
    text = "" if rest[1:] else call.input
    for path in rest[1:]:
        try:
            text += _read(call.facts, path)
        except FileTrouble as trouble:
            return Result(2, err="" if "s" in flags else f"grep: {path}: {trouble}\n")
    pattern = re.escape(rest[0]) if "F" in flags else _expression(rest[0], extended="E" in flags)
    matcher = re.compile(pattern, re.IGNORECASE if "i" in flags else 0)
    lines = [line for line in text.splitlines() if bool(matcher.search(line)) != ("v" in flags)]
    if "q" in flags:
        out = ""
    elif "c" in flags:
        out = f"{len(lines)}\n"
    else:
        out = "".join(f"{line}\n" for line in lines)
    return Result(0 if lines else 1, out)


def _expression(pattern: str, *, extended: bool) -> str:
    """Return grep's pattern in Python's syntax: a basic one takes ``+ ? | ( ) { }`` literally, unless escaped.

    Source: POSIX.1-2024, 9.3 and 9.3.5; grep(1), "Basic vs Extended Regular Expressions".
    """
    for name, meant in _CLASSES.items():
        pattern = pattern.replace(f"[:{name}:]", meant)
    if extended:
        return pattern
    return _SPECIAL.sub(lambda part: part[0][1:] if len(part[0]) == 2 else f"\\{part[0]}", pattern)
