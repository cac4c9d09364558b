"""Play a case as an administrator does: get the consent, type the command, and follow its exit code.

``Place.type`` asks the oracle after each command. It has nothing to judge if a command didn't do its work at all, so
the administrator notices that.
"""

import json
import re
import shlex
from pathlib import Path
from typing import Any

from ruamel.yaml import YAML

from tests.oracle import Broken, Violation, accepted, harm, watch
from tests.oracle.records import Command
from tests.proof.generated import neighbours
from tests.proof.generated.cases import Case
from tests.proof.generated.designs import Design
from tests.proof.generated.equipping import after_advice, lacking, unforeseen
from tests.proof.generated.first_nights import signed
from tests.proof.generated.healthy_site import Site
from tests.proof.generated.mishaps import BETWEEN_RUNS, MISHAPS, STRUCK
from tests.proof.generated.new_software import UPDATED
from tests.proof.generated.suitable import SERVED
from tests.support import warm_start
from tests.support.spared_site import SPARE
from tests.support.whole_run import Place

SITE = "site.yml"
ACCEPTED = 0
REJECTED = 1
CRASHED = 3
WRONG_INPUT = 4
NO_TEST = 5
NOT_PROVEN = 6
DIRTY = 7
NOTHING_DUE = "and nothing was touched"
PAUSE = 300
"""Seconds until the administrator types the next command."""
LIMIT = 1800
"""Real seconds after which a command hangs."""
PLANTING = """\
from pathlib import Path
from pytest_pveha.sim.defects import defect
from tests.proof.generated.{module} import {names}

@defect("drawn for a case")
def {name}(site):
    plant(site, {arguments})
"""


class Administrator:
    def __init__(self, case: Case, here: Place) -> None:
        self._case = case
        self._here = here
        self._has_tried_defect = False
        self._must_keep_running = neighbours.with_untried_changes(case)
        self._may_refuse = False
        """Whether the plan, which was made before the neighbours acted, stops one of these VMs."""

    def play(self) -> str:
        """Play the case. Return why it was idle; empty if its tests ran, its mishap struck and its defect was tried."""
        inventory = described(self._case.site, self._case.production)
        inventory = neighbours.added_to(inventory, self._case.neighbours)
        odd_bmcs = self._case.odd_bmcs
        if odd_bmcs:
            inventory = odd_bmcs.added_to(inventory)
        if self._case.site.lacks:
            inventory["simulator"] = self._equipped(inventory)
        if design := self._case.design:
            inventory = design.added_to(inventory)
        self._write(inventory)
        if (consent := self._consent()) is None:
            return "no test applies to the site"
        inventory |= consent
        self._may_refuse = not self._must_keep_running.isdisjoint(consent["consent"].get("clean_stops", ()))
        if odd_bmcs and odd_bmcs.closed:
            inventory["consent"]["without_dead_men"] = True
        inventory["simulator"] = {**inventory["simulator"], "defects": self._plant()}
        self._write(inventory)
        if design and design.danger:
            self._meet_danger(design, inventory)
        elif self._case.command == "update":
            self._update()
        else:
            self._run()
        self._require_healed()
        self._require_foreseen()
        return self._why_idle()

    def _equipped(self, inventory: dict[str, Any]) -> dict[str, Any]:
        """Type ``pveha check`` on the stock site. Return its block ``simulator`` once the advice has been followed."""
        lacks = self._case.site.lacks
        simulator = inventory["simulator"]
        self._write(inventory | {"simulator": lacking(simulator, lacks)})
        ended = self._here.type("check", SITE)
        self._log("the check", ended.output)
        assert re.search(r"^(NOT READY|READY|CAN'T TELL):", ended.output, re.MULTILINE), ended.output
        return lacking(simulator, after_advice(lacks, ended.output))

    def _require_foreseen(self) -> None:
        """If nothing changes after ``pveha check``, no test is refused for a missing prerequisite."""
        if self._case.mishap is None:  # no defect that is drawn takes a prerequisite away
            found = [text for path in self._verdicts() for text in unforeseen(json.loads(path.read_text()))]
            assert not found, "\n".join(found)

    def _run(self) -> None:
        words = ("run", SITE, *_selection(self._case))
        watching = watch(self._here.folder)
        code = self._type_first(*words)
        if self._case.defect:
            self._require_caught(watching.command(words, code, ""))
        if code == DIRTY and self._case.is_interrupted:
            raise Broken([Violation("not-healed", "Ctrl-C has left a healthy site dirty.")])
        if code == DIRTY:
            self._wait()
            self._type("heal", SITE)
        can_continue = code != ACCEPTED and self._here.latest.exists() and not self._here.open_runs()
        if can_continue and self._case.continues:
            words = ("run", SITE, "--continue", "reports/latest", *_selection(self._case))
            watching = watch(self._here.folder)
            code = self._type(*words)
            if self._case.defect:
                self._require_caught(watching.command(words, code, ""))

    def _meet_danger(self, design: Design, inventory: dict[str, Any]) -> None:
        """Type the command once. It may refuse or reject, but must do no harm."""
        design.plant_danger(inventory)
        self._write(inventory)
        words = ("run", SITE, *_selection(self._case))
        if self._case.command == "update":
            words = ("update", SITE, "--", "touch", UPDATED)
        watching = watch(self._here.folder)
        command = watching.command(words, self._type(*words), "")
        if command and (harms := list(design.harm(self._case.site, command))):
            raise Broken([Violation("unsafe-fault", text) for text in harms])

    def _update(self) -> None:
        case = self._case
        install = ("touch", UPDATED)
        command = ("sh", "-c", f"test {{node}} != {case.node} && touch {UPDATED}") if case.node else install
        update = ("update", SITE, *["--if-due"] * case.if_due)
        if case.begins_with:
            code = self._type_first(*update, "--node", case.begins_with, "--", *command)
            if code == ACCEPTED:
                code = self._type_first(*update, "--continue", "--", *command)
        else:
            code = self._type_first(*update, "--", *command)
        if code == ACCEPTED or not self._here.latest.exists():
            return
        self._wait()
        if code == DIRTY:
            self._type("heal", SITE)
        if self._case.continues and not self._has_finished_each_node():
            self._type(*update, "--continue", "--", *install)
        if self._here.open_runs():
            self._type("heal", SITE, "--release")
        if self._here.open_runs() and self._has_outdated_node():
            self._type("heal", SITE, "--accept")  # as the release advises, because no VM may move to older software

    def _has_finished_each_node(self) -> bool:
        """Return whether nothing is left to continue, although the update wasn't accepted, as after a sleep."""
        verdict = self._here.latest / "verdict.json"
        nodes = json.loads(verdict.read_text()).get("updated_nodes", ()) if verdict.exists() else ()
        return [node["state"] for node in nodes].count("done") == len(self._case.site.nodes)

    def _has_outdated_node(self) -> bool:
        """Return whether the command has failed for good on one node, after it updated another."""
        folder = self._here.folder
        failing = self._case.node
        if not failing or (folder / UPDATED.format(node=failing)).exists():
            return False
        return any(folder.glob(UPDATED.format(node="*")))

    def _consent(self) -> dict[str, Any] | None:
        """Return the consent that the plan proposes for the healthy site; None if no test applies."""
        asking = ("--consent", "--shutdowns")
        if self._case.command == "update":
            words = ["update", SITE, *asking]
        else:
            words = ["plan", *asking, "--site-reset", *_options(self._case), SITE, *self._case.tests]
            words += _permissions(self._case.site) if self._case.allows_stops else []
        ended = self._here.type(*words)
        self._log("the plan", ended.output)
        if ended.returncode == NO_TEST:
            return None
        assert "\nconsent:\n" in ended.output, f"The plan proposes no consent:\n{ended.output}"
        return YAML(typ="safe").load(signed(ended.output))

    def _plant(self) -> list[str]:
        """Write the files of the case's own defects, and return the inventory's list."""
        case = self._case
        defects = []
        updating = case.command == "update"
        folder = "Path(__file__).parent"
        if case.current:
            (self._here.folder / UPDATED.format(node=case.current)).touch()
        if updating:
            defects.append(self._defect_file("update", "new_software", "plant", f"{case.defect!r}, {folder}"))
        elif case.defect:
            defects.append(case.defect)
        if case.mishap:
            arguments = f"{case.mishap!r}, {folder}, updating={updating}"
            defects.append(self._defect_file("mishap", "mishaps", "Mishap, plant", arguments))
        if acting := neighbours.acting(case.neighbours):
            defects.append(self._defect_file("neighbours", "neighbours", "plant", repr(acting)))
        if case.is_interrupted:
            defects.append(self._defect_file("ctrl_c", "bmcs", "plant", f"{case.odd_bmcs.interrupted_after}, {folder}"))
        return defects

    def _defect_file(self, name: str, module: str, names: str, arguments: str) -> str:
        text = PLANTING.format(name=name, module=module, names=names, arguments=arguments)
        (self._here.folder / f"{name}.py").write_text(text)
        return f"./{name}.py"

    def _write(self, inventory: dict[str, Any]) -> None:
        (self._here.folder / SITE).write_text(json.dumps(inventory, indent=1, default=lambda when: when.isoformat()))

    def _type_first(self, *words: str) -> int:
        """Type the case's own command. A site is healthy as long as its mishap hasn't struck."""
        case = self._case
        watching = watch(self._here.folder)
        code = self._type(*words, healthy=case.is_healthy and not self._may_refuse)
        self._require_kept_running(watching.command(words, code, ""))
        is_due = case.mishap is not None and not case.mishap.is_between_runs and not case.defect
        is_right = code == ACCEPTED or (code == NOT_PROVEN and self._may_refuse)
        if (is_due or case.is_healthy) and not is_right and not (self._here.folder / STRUCK).exists():
            raise Broken([Violation("false-alarm", f"No mishap has struck, and the exit code is {code}.")])
        return code

    def _require_kept_running(self, command: Command | None) -> None:
        if command is None or not self._must_keep_running:
            return
        stopped = {stop["guest"] for stop in harm.our_stops(command, crashes=False)}
        if changed := ", ".join(sorted(stopped & self._must_keep_running)):
            raise Broken([Violation("over-price", f"We stopped {changed}, whose start applies cloud-init changes.")])

    def _type(self, *words: str, healthy: bool = False) -> int:
        self._log(f"pveha {shlex.join(words)}", "")
        verdicts = self._verdicts()
        ended = self._here.type(*words, healthy=healthy, limit=LIMIT)
        code = ended.returncode
        self._log(f"exit code {code}", ended.output)
        if words[0] == "heal":
            has_worked = code in (ACCEPTED, DIRTY) or "all is undone, but we haven't heard" in ended.output
        elif code in (ACCEPTED, REJECTED):
            has_worked = self._verdicts() != verdicts or (code == ACCEPTED and NOTHING_DUE in ended.output)
        else:
            has_worked = code not in (CRASHED, WRONG_INPUT)
        assert has_worked, f"`pveha {shlex.join(words)}` ended with {code} without doing its work:\n{ended.output}"
        return code

    def _verdicts(self) -> set[Path]:
        return {path.resolve() for path in self._here.reports.glob("*/*/verdict.json")}

    def _require_caught(self, command: Command | None) -> None:
        defect = self._case.defect
        overlooked = accepted.overlooked(command, defect) if command and command.run else None
        if overlooked:
            raise Broken([Violation("false-pass", f"The defect {defect} acted in its tests, and all are accepted.")])
        self._has_tried_defect |= overlooked is not None

    def _require_healed(self) -> None:
        """After a mishap that passes, nothing keeps the administrator's commands from restoring the site."""
        mishap = self._case.mishap
        if mishap and MISHAPS[mishap.name].passes and not self._case.defect and self._here.open_runs():
            raise Broken([Violation("not-healed", "The mishap is over, and the site still isn't healed.")])

    def _why_idle(self) -> str:
        case = self._case
        if (case.mishap or case.is_interrupted) and not (self._here.folder / STRUCK).exists():
            return "the mishap never struck"
        if case.defect and case.command == "update" and not any(self._here.folder.glob(UPDATED.format(node="*"))):
            return "no node got the regression"
        if case.defect and case.command != "update" and not self._has_tried_defect:
            return "the defect acted in no test that was written for it"
        return ""

    def _wait(self) -> None:
        """Let colleagues work, and wait until a runner that was cut off reaches the site again."""
        mishap = self._case.mishap
        (self._here.folder / BETWEEN_RUNS).touch()
        words = [SITE, str(max(PAUSE, mishap.pause if mishap else 0))]
        ended = warm_start.run(
            "tests.proof.generated.pass_time", words, env=self._here.environment, cwd=self._here.folder
        )
        assert ended.returncode == 0, ended.output

    def _log(self, heading: str, text: str) -> None:
        with (self._here.folder / "typed.txt").open("a") as log:
            log.write(f"{text}=== {heading}\n")


def described(site: Site, production: str) -> dict[str, Any]:
    """Return what ``pveha init`` and the site's owner would write. Fewer probes save CPU time."""
    inventory = site.inventory() | SPARE | {"production": production, "find_guests": {"tier": "any"}}
    inventory["site"]["probes_per_second"] = 3
    if site.replicates_ha_guests:
        inventory["replication"] = {"max_age": "1 h"}
        inventory["objectives"]["tiers"]["any"]["rpo"] = "1 h"
    kinds = {guest["storage"]: site.simulator["storages"][guest["storage"]]["type"] for guest in site.kept_running}
    if served := {name: {} for name, kind in kinds.items() if kind in SERVED}:
        inventory["storages"] = served
    if "backup" in inventory:
        onto = {"storage": "local-lvm"} if "iscsi" in kinds.values() else {}  # a bare LUN takes no copy
        inventory["backup"] = {**inventory["backup"], "restore": {"ids": [9000, 9009], **onto}}
        inventory["objectives"]["restore_rto"] = "1 h"
    return inventory


def _permissions(site: Site) -> list[str]:
    """Return the plan's options that allow each restart of an HA VM, and each shutdown of a guest without HA."""
    vms = [guest["id"] for guest in site.kept_running if guest["id"].startswith("vm:")]
    without_ha = [guest["id"] for guest in site.running if not guest["ha"]]
    options = {"--may-restart": vms, "--may-shut-down": without_ha}
    return [f"{option}={','.join(sids)}" for option, sids in options.items() if sids]


def _options(case: Case) -> list[str]:
    options = ["--preset", "quick"] if case.command == "quick" else []
    if case.node:
        options += ["--node", case.node]
    if case.role:
        others = [role for role in ("crm-master", "other-1", "other-2") if role != case.role]
        options += ["-k", " and ".join(f"not {role}" for role in others)]
    return options


def _selection(case: Case) -> list[str]:
    return [*_options(case), *case.tests]
