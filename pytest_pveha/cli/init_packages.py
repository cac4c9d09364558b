"""The part of ``pveha init`` that tells which packages the nodes lack. It comes before the search for BMCs."""

from collections.abc import Iterable, Mapping
from contextlib import suppress

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import forget
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.network_blocks import has_ipmi_device
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.cli.output import instructions
from pytest_pveha.cli.questions import ask
from pytest_pveha.faults.catalogue import FAULTS
from pytest_pveha.handles.nodes.software import missing_programs
from pytest_pveha.staging.provision import disk_image
from pytest_pveha.terms.packages import CURL, IPMITOOL, PROGRAMS, Program, install_lines

_FOR_DRIVERS: Mapping[str, Program] = {"ipmi": IPMITOOL, "redfish": CURL}
"""A BMC's driver → the program with which other nodes use that BMC."""


class MissingPackages:
    """Remembers what each node lacks, because only the finished inventory tells all that is needed."""

    def __init__(self, *, asks: bool) -> None:
        self._asks = asks
        self._missing: dict[str, list[Program]] = {}
        self._bmc_needs_ipmitool = False

    def announce(self, source: Source) -> None:
        """Print the command that installs the missing packages. If BMCs need ipmitool, wait for it and look again."""
        self._read(source)
        instructions(self._lines([IPMITOOL] if self._bmc_needs_ipmitool else []))
        if self._bmc_needs_ipmitool and self._asks:
            ask("ipmitool finds the nodes' BMCs. Press Enter when it is installed, or to go on without it")
            forget()  # the cached answers are old now
            self._read(source)

    def remaining(self, draft: Draft) -> list[str]:
        """Return the lines with the command that the nodes of this inventory still need."""
        drivers = {node["bmc"].get("driver", "ipmi") for node in draft.get("nodes").values() if "bmc" in node}
        for_bmcs = [_FOR_DRIVERS[driver] for driver in drivers if driver in _FOR_DRIVERS]
        return self._lines([*for_bmcs, IPMITOOL] if self._bmc_needs_ipmitool else for_bmcs)

    def _read(self, source: Source) -> None:
        """Note the programs that each node lacks, and whether one has a BMC but no ipmitool."""
        self._missing = {}
        self._bmc_needs_ipmitool = False
        for name, node in source.nodes.items():
            with suppress(SiteError):  # `pveha check` asks again
                missing = self._missing[name] = missing_programs(node, PROGRAMS, source.deadline())
                self._bmc_needs_ipmitool |= IPMITOOL in missing and has_ipmi_device(node, source)
                missing += disk_image.means(node).programs  # those for building and running test guests

    def _lines(self, for_bmcs: Iterable[Program]) -> list[str]:
        """Return the lines that install the missing programs which a fault needs, or which are in ``for_bmcs``."""
        declared = {program for fault in FAULTS.values() for program in fault.prerequisites.programs}
        unneeded = set(PROGRAMS) - declared - set(for_bmcs)
        packages = {}
        for name, missing in self._missing.items():
            packages[name] = [program.package for program in missing if program not in unneeded]
        return install_lines(packages)
