"""``python -m tests.proof.generated.pass_time INVENTORY SECONDS``: let time pass on a command's open site."""

import sys
from pathlib import Path

from pytest_pveha.handles.sim_client.process import attach
from pytest_pveha.inventory import load

if __name__ == "__main__" and (embedded := attach(load(Path(sys.argv[1])))) is not None:
    clock = embedded.clock("waiting")
    clock.sleep(float(sys.argv[2]))
    clock.close()
