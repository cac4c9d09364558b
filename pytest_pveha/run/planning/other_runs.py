"""Check by the cluster's lease, and by the nodes' copies, whether another run is in the way."""

from pytest_pveha.faults.safety.runs_on_nodes import remembered
from pytest_pveha.handles.cluster.cluster_lease import lease_holder
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.run.planning.answer import PreflightAnswer, answer_to
from pytest_pveha.staging.healing.heal_all import may_live
from pytest_pveha.terms.pasteable_paths import shell_word


def ask_others(inventory: InventoryFile, site: Site, continued: str | None = None) -> PreflightAnswer:
    """Return one answer. With any answer but yes, a run would end before its first destructive test."""
    heal = f"type: pveha heal --inventory {shell_word(inventory.path)}"

    def ask() -> Answer:
        holder = lease_holder(site.lease_on, site.clock, site.lease_folder)
        if holder is not None and holder.run != continued:
            if not may_live(site, holder):
                return no(f"{holder} has ended but still holds it, so no other run can begin; {heal}")
            return no(
                f"{holder} holds it, so no other run can begin; wait until that run has ended, or, if its machine is "
                f"dead, type: pveha lease {shell_word(inventory.path)} --break"
            )
        if left := sorted(run for run in remembered(site) if run != continued):
            return no(f"its nodes remember run {', '.join(left)}, which left a fault unhealed; {heal}")
        return yes("no run holds it, and no run left anything on its nodes")

    return answer_to("The cluster is free for a run", ask)
