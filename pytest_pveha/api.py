"""Everything that tests and extensions import: ``from pytest_pveha.api import ha, recovery_time``.

The built-in suites import nothing else. docs/reference/api.md has the names that most tests need.
"""

from pytest_pveha.base.clock import READ as READ
from pytest_pveha.base.errors import PreflightRefused as PreflightRefused
from pytest_pveha.base.errors import ProtocolError as ProtocolError
from pytest_pveha.base.errors import SiteError as SiteError
from pytest_pveha.base.errors import Unreachable as Unreachable
from pytest_pveha.faults.catalogue import Faults as Faults
from pytest_pveha.faults.fault import Danger as Danger
from pytest_pveha.faults.fault import DeadMan as DeadMan
from pytest_pveha.faults.fault import Fault as Fault
from pytest_pveha.faults.fault import Reach as Reach
from pytest_pveha.faults.fault import Undo as Undo
from pytest_pveha.faults.shell_fault import shell_fault as shell_fault
from pytest_pveha.faults.verbs import Broken as Broken
from pytest_pveha.faults.verbs import in_force as in_force
from pytest_pveha.faults.verbs import verb as verb
from pytest_pveha.handles.bmc import Bmc as Bmc
from pytest_pveha.handles.bmc import BmcAccess as BmcAccess
from pytest_pveha.handles.bmc import NodeCommands as NodeCommands
from pytest_pveha.handles.bmc import PowerReading as PowerReading
from pytest_pveha.handles.bmc import SelEntry as SelEntry
from pytest_pveha.handles.cluster.cluster import Cluster as Cluster
from pytest_pveha.handles.driver import BmcDriver as BmcDriver
from pytest_pveha.handles.driver import PduDriver as PduDriver
from pytest_pveha.handles.driver import Place as Place
from pytest_pveha.handles.guests.guest import Guest as Guest
from pytest_pveha.handles.guests.guest import Guests as Guests
from pytest_pveha.handles.guests.guest import Nodes as Nodes
from pytest_pveha.handles.node import Node as Node
from pytest_pveha.handles.pdu import SECRET as SECRET
from pytest_pveha.handles.pdu import FromNodes as FromNodes
from pytest_pveha.handles.shell import quote as quote
from pytest_pveha.hooks.event_decorator import event as event
from pytest_pveha.inventory import SecretRef as SecretRef
from pytest_pveha.inventory.values import Address as Address
from pytest_pveha.inventory.values import Label as Label
from pytest_pveha.inventory.values import Port as Port
from pytest_pveha.judge.measured import Measured as Measured
from pytest_pveha.judge.measures import *  # noqa: F403  its __all__ has the measures alone
from pytest_pveha.judge.registry import Definition as Definition
from pytest_pveha.judge.registry import Measure as Measure
from pytest_pveha.observe import arbiters as arbiters
from pytest_pveha.observe import audits as audits
from pytest_pveha.observe import ceph as _ceph
from pytest_pveha.observe import copies as copies
from pytest_pveha.observe import guests as _guests
from pytest_pveha.observe import ha as ha
from pytest_pveha.observe import life as life
from pytest_pveha.observe import nodes as _nodes
from pytest_pveha.observe import placement as placement
from pytest_pveha.observe import quorum as quorum
from pytest_pveha.observe import replication as replication
from pytest_pveha.observe import storages as storages
from pytest_pveha.observe import upkeep as upkeep
from pytest_pveha.observe.answer import Answer as Answer
from pytest_pveha.observe.answer import cant_tell as cant_tell
from pytest_pveha.observe.answer import no as no
from pytest_pveha.observe.answer import yes as yes
from pytest_pveha.observe.condition import Condition as Condition
from pytest_pveha.observe.observer import Observer as Observer
from pytest_pveha.readiness import backups as _backups
from pytest_pveha.readiness import booted_copies as _booted_copies
from pytest_pveha.readiness import cluster as _cluster
from pytest_pveha.readiness import copies as _copies
from pytest_pveha.readiness import inside_copies as _inside_copies
from pytest_pveha.readiness import storage as _storage
from pytest_pveha.readiness.check import check as check
from pytest_pveha.readiness.check import check_of_nodes as check_of_nodes
from pytest_pveha.readiness.checks import checks_about as checks_about
from pytest_pveha.scenario.node_bmc import NodeBmc as NodeBmc
from pytest_pveha.scenario.objectives import Objectives as Objectives
from pytest_pveha.scenario.power_loss import PowerLoss as PowerLoss
from pytest_pveha.scenario.scenario import Scenario as Scenario
from pytest_pveha.scenario.site_ceph import SiteCeph as SiteCeph
from pytest_pveha.scenario.site_guests import SiteGuests as SiteGuests
from pytest_pveha.scenario.site_nodes import SiteNodes as SiteNodes
from pytest_pveha.terms import ha_timers as ha_timers

# fixtures have the names of these modules
ceph_state = _ceph
guest_state = _guests
node_state = _nodes

# checks for run.check, under names that are clear without their modules
application_checks = _inside_copies.application
backup_server_agrees = _backups.server_agrees
copy_finishes_boot = _booted_copies.boot_ends
copy_has_same_content = _copies.same_content
copy_isolated = _copies.apart
guests_brought_home = _cluster.brought_home
original_untouched = _copies.untouched
storages_redundant = _storage.redundant
