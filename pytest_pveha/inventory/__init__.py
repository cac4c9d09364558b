"""The inventory: a YAML file that describes a site.

Importing this package loads pydantic and ruamel.yaml (about 0.2 s), so plug-in code imports it inside functions. Its
keys, their meanings, and the consent belong here. It imports no other layer.
"""

from pytest_pveha.inventory.consent import consent_refusal, consent_refusals, grants, node_digest, production_refusal
from pytest_pveha.inventory.load import InventoryFile, load
from pytest_pveha.inventory.model import Inventory
from pytest_pveha.inventory.responsibility import FAULT_KINDS
from pytest_pveha.inventory.schema import json_schema
from pytest_pveha.inventory.secrets import SecretRef
from pytest_pveha.inventory.simulated import simulator_spec
from pytest_pveha.inventory.values import parse_duration

__all__ = [
    "FAULT_KINDS",
    "Inventory",
    "InventoryFile",
    "SecretRef",
    "consent_refusal",
    "consent_refusals",
    "grants",
    "json_schema",
    "load",
    "node_digest",
    "parse_duration",
    "production_refusal",
    "simulator_spec",
]
