"""Proxmox's property strings are read in any order of their options."""

import pytest

from pytest_pveha.terms.property_strings import main_value, options_of


def test_only_the_first_equals_sign_ends_a_name() -> None:
    assert options_of("bridge=vmbr0,serial=YWI=,firewall") == {"bridge": "vmbr0", "serial": "YWI=", "firewall": ""}


@pytest.mark.parametrize("drive", ["a:disk,size=8G", "size=8G,a:disk", "size=8G,file=a:disk", "volume=a:disk"])
def test_the_main_value_may_stand_anywhere_with_or_without_its_name(drive: str) -> None:
    assert main_value(drive, "file", "volume") == "a:disk"


def test_a_missing_main_value_is_empty() -> None:
    assert main_value("size=8G", "file") == ""
