"""perl, for the programs of test guests. Each is known by its first line; contract tests run the real ones."""

import json

from pytest_pveha.sim.servers.batches import Batch
from pytest_pveha.sim.servers.commands.registry import command
from pytest_pveha.sim.servers.commands.san import timed_reads
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world.files import FileTrouble

_PACKAGES = {"busybox": "busybox", "grub-mkimage": "grub-common", "mke2fs": "e2fsprogs"}


@command("perl")
def _perl(call: Invocation) -> Result:
    source, *words = call.args or ["-"]
    if words[:1] == ["pveha-reads"]:
        return timed_reads(call)
    world = call.facts.world
    node = call.facts.node
    files = world.files[node.name]
    try:
        program = call.input if source == "-" else files.read(source)
        match [program.partition("\n")[0], *words]:
            case ["# pveha-guest-disk 1", "check"]:
                if (machine := world.points.ask("architecture", "x86_64", node)) != "x86_64":
                    return Result(out=f"machine {machine}\n")
                missing = sorted(_PACKAGES.keys() & node.spec.missing_tools)
                lines = [f"lacks {tool} (package {_PACKAGES[tool]})" for tool in missing]
                lines += [f"without {part}" for part in world.points.ask("disk_built_without", list[str](), node)]
                return Result(out="\n".join([*lines, "kvm\n"]))
            case ["# pveha-guest-disk 1", "add-uefi" | "container", _]:
                return Result(wait=0.3)
            case ["# pveha-guest-disk 1", "build", image, size, *_]:
                files.write(image, size)
                return Result(wait=1.5)
            case ["# pveha-guest-disk 1", "system", folder, *_]:
                files.write(f"{folder}/kernel", "")
                files.write(f"{folder}/system.gz", "")
                return Result(wait=1.0)
            case ["# pveha-batch 1", "start", folder, commands]:
                return Batch(call, folder).start(json.loads(commands))
            case ["# pveha-batch 1", "state", folder]:
                return Batch(call, folder).state()
            case ["# pveha-batch 1", "cancel", folder]:
                return Batch(call, folder).cancel()
    except FileTrouble as trouble:
        return Result(2, err=f"perl: {trouble}\n")
    return Result(255, err="perl: this program is not played here\n")
