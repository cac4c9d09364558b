"""What ``programs/batch.pl`` does on a node: it runs commands in the background, and keeps their state in a folder."""

import json
from collections.abc import Mapping
from typing import Any

from pytest_pveha.sim.servers.shell import Invocation, Process, Result, Stdin, Steps
from pytest_pveha.sim.world.files import FileTrouble

_LOADING = 0.7
"""Seconds until one of Proxmox's tools has loaded its modules, and acts."""


class Batch:
    """One such folder."""

    def __init__(self, call: Invocation, folder: str) -> None:
        assert isinstance(call.names, Mapping)
        self._world = call.facts.world
        self._node = call.facts.node
        self._folder = folder
        self._files = self._world.files[self._node.name]
        self._shell = Process(self._world, self._node, call.names, Stdin())

    def start(self, commands: list[list[str]]) -> Result:
        if self._running:
            return Result(11, err="other commands of this run are still running\n")
        self._files.make_folder(self._folder, 0o700, parents=True)
        self._store(boot=self._node.boot_id, cancelled=False, done=False, command=[], log="")
        self._go_on(self._run(commands))
        return self.state()

    def cancel(self) -> Result:
        if self._running:
            self._store(cancelled=True)
        return self.state()

    def state(self) -> Result:
        told = {key: self._stored[key] for key in ("command", "cut", "done", "log")}
        return Result(out=json.dumps({**told, "logged": len(told["log"]), "running": self._running}) + "\n")

    def _run(self, commands: list[list[str]]) -> Steps:
        cut = self._stored["cut"]
        for words in commands:
            if self._stored["cancelled"]:
                break
            self._store(command=words, cut=[*cut, words], log="")
            yield _LOADING
            result = yield from self._shell.words(words)
            self._store(cut=cut, log=result.out + result.err)
            if result.status:
                break
        else:
            self._store(command=[], done=True)
        self._store(boot="")
        return Result()

    def _go_on(self, steps: Steps) -> None:
        try:
            seconds = next(steps)
        except StopIteration, FileTrouble:
            return
        self._world.on(self._node, seconds or 0.0, lambda: self._go_on(steps), f"{self._folder} goes on")

    @property
    def _running(self) -> bool:
        return self._stored.get("boot") == self._node.boot_id

    @property
    def _stored(self) -> dict[str, Any]:
        file = self._files.find(f"{self._folder}/state")
        return {"command": [], "cut": [], "done": False, "log": "", **json.loads((file and file.content) or "{}")}

    def _store(self, **changes: Any) -> None:
        self._files.write(f"{self._folder}/state", json.dumps(self._stored | changes))
        for path in (f"{self._folder}/state", self._folder):
            self._files.sync(path)
