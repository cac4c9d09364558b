"""``pveha simulate``: make a simulated copy of a described site, to rehearse a night with the site's own names."""

import argparse
import os
from pathlib import Path

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.output import say
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.pasteable_paths import shell_word
lazy from pytest_pveha.cli.commands import sim
lazy from pytest_pveha.cli.describe.draft import Draft, by_id
lazy from pytest_pveha.cli.describe.files import data_of, record_of, recorded, write_new
lazy from pytest_pveha.cli.describe.rehearsal import rehearsal
lazy from pytest_pveha.cli.describe.yaml_text import YamlText
lazy from pytest_pveha.inventory import load, simulator_spec
lazy from pytest_pveha.inventory.responsibility import Consent
lazy from pytest_pveha.terms.purposes import NIGHT, OF_UPDATES


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "simulate",
        help="make a simulated copy of a described cluster",
        description=(
            "Writes the inventory of a simulated cluster with the names, nodes, guests, storages, links, bonds and HA "
            "rules of a real one, as `pveha init` found them. It connects to nothing and overwrites no file. With "
            "--start it also runs the copy in the foreground, as `pveha sim` does."
        ),
    )
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the real cluster's inventory")
    parser.add_argument(
        "--output", metavar="FILE", type=Path, help="the copy; default: INVENTORY's name, .rehearsal.yml"
    )
    parser.add_argument("--start", action="store_true", help="also start the copy, to look around in it")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Write the inventory of a simulated copy of a real site, for rehearsals. With ``--start``, also run that copy."""
    inventory: Path = options.inventory
    site = load(inventory)
    if site.simulated or not site.model.cluster.proxmox:
        kind = "simulated already" if site.simulated else "without Proxmox VE, which the simulator always plays"
        raise UsageError(f"{inventory}: the cluster is {kind}, so there is nothing to copy")
    record = recorded(inventory)  # what `pveha init` found on the site
    if record is None:
        say(f"{record_of(inventory)} is missing, so HA's rules, storages and guests without HA aren't known")
        say(f"`pveha init --update --write {shell_word(inventory)}` reads them from the cluster")
    copy = rehearsal(by_id(data_of(inventory)), record["simulator"] if record else None)
    output: Path = options.output or inventory.with_name(f"{inventory.stem}.rehearsal.yml")
    key = site.model.evidence.signing_key
    if key is not None and key.kind == "file" and key.path(site.base).is_file():  # no rehearsal asks a secret store
        path = os.path.relpath(key.path(site.base).resolve(), output.parent.resolve())
        copy["evidence"] |= {"signing_key": path, "signer": site.model.evidence.signer}
    head = (f"A simulated copy of {site.name}, made by `pveha simulate {inventory.name}`. Nothing real is touched.",)
    text = YamlText(Draft(copy)).inventory(head)
    guests = simulator_spec(load(output, text.encode()).written)["guests"]
    write_new(output, text)
    say(f"written: {output} (SIMULATED, {len(site.model.nodes)} nodes, {counted(len(guests), 'guest')})")
    if not options.start:
        say(f"next:    {_first_command(shell_word(output), site.model.consent)}")
        return 0
    return sim.run(argparse.Namespace(what=str(output.absolute()), speed=None))


def _first_command(copy: str, consent: Consent | None) -> str:
    """Return the command that rehearses what the site's consent allows. The copy has the same consent."""
    if consent is None:
        return f"pveha run {copy} --preset acceptance"
    if consent.purpose == NIGHT:
        return f"pveha run {copy} --pveha-scope {consent.scope or 'covering'}"
    if consent.purpose in OF_UPDATES:
        return f"pveha update {copy} --plan"
    return f"pveha run {copy} --preset {consent.purpose}"
