"""Whether a VM with its node's processor finds the same features after a live migration."""

import pytest

from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.readiness import aligned_versions
from tests.support.fake_site import fake_observer

COMMON = "fpu sse sse2 pni ssse3 sse4_1 sse4_2 popcnt cx16 aes avx avx2 bmi1 bmi2 f16c fma abm movbe xsave"
INTEL = "vmx hle rtm mpx pcid invpcid"
AMD = "svm sse4a misalignsse sha_ni"


@pytest.mark.parametrize(
    ("cpu", "home", "other", "lacking"),
    [
        ("host", INTEL, AMD, "hle, invpcid, mpx, pcid, rtm, vmx"),
        ("host", AMD, INTEL, "misalignsse, sha_ni, sse4a, svm"),
        ("max", "vmx avx512_vnni", "vmx", "avx512_vnni"),
        ("host", "vmx avx512f", "vmx", "avx512f"),
        ("host", "vmx", "vmx avx512f", "avx512f"),
        ("host", "vmx ht hwp est md_clear flush_l1d erms smx", "vmx", ""),
        ("cputype=host,flags=-pcid", "vmx pcid", "vmx", ""),
        ("x86-64-v3", INTEL, AMD, ""),
    ],
)
def test_features_that_the_other_node_lacks_are_named(cpu: str, home: str, other: str, lacking: str) -> None:
    """Flags of microcode, firmware settings and power management don't count."""
    flags = {"n1": home, "n2": other}
    cluster = dict(
        processor=lambda node: (8, frozenset(f"{COMMON} {flags[node]}".split())),
        wanted={"vm:101": "started"},
        running_hardware=hardware({"cpu": cpu}),
    )
    answer = aligned_versions._processors.ask(fake_observer(nodes=flags, cluster=cluster))
    assert answer.verdict == ("no" if lacking else "yes")
    found = [(one.subject, one.level, f"({lacking})" in one.details) for one in answer.findings]
    assert found == ([("vm:101", "warning", True)] if lacking else [])
