"""Where a node gets its time from: chronyc(1), version 4.6, as its configuration says."""

from pytest_pveha.sim.servers import generated_files
from pytest_pveha.sim.servers.commands.registry import command
from pytest_pveha.sim.servers.shell import Invocation, Result


@command("chronyc")
def _chronyc(call: Invocation) -> Result:
    if call.args != ["-n", "-c", "sources"]:
        return Result(1, err="Unrecognized command\n")
    lines = (generated_files.content(call.facts, "/etc/chrony/chrony.conf") or "").splitlines()
    servers = [line.split()[1] for line in lines if line.startswith("server ")]
    rows = (f"^,{'+' if at else '*'},{server},2,6,377,21,-0.00012,-0.00013,0.0051" for at, server in enumerate(servers))
    return Result(out="".join(f"{row}\n" for row in rows))
