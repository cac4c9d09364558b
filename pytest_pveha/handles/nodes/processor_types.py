"""What a node's processor must be able to do to start a VM with a named CPU type.

PVE has QEMU refuse to start otherwise (``enforce``; qemu-server 9.2, CPUConfig.pm). Features have the kernel's names;
those that KVM emulates, or that the kernel doesn't show, are left out. Sources: query-cpu-model-expansion of QEMU 7.2,
and for newer types target/i386/cpu.c of a later version.
"""

import re

_V2 = frozenset({"pni", "ssse3", "sse4_1", "sse4_2", "popcnt"})
_V3 = _V2 | {"aes", "avx", "avx2", "bmi1", "bmi2", "f16c", "fma", "abm", "movbe", "xsave"}
LEVELS = {
    "x86-64-v2": _V2,
    "x86-64-v2-AES": _V2 | {"aes"},
    "x86-64-v3": _V3,
    "x86-64-v4": _V3 | {"avx512f", "avx512bw", "avx512cd", "avx512dq", "avx512vl"},
}
"""PVE's own types (CPUConfig.pm)."""

_NAMED = {
    "core2duo": ("", "ssse3"),
    "Conroe": ("", "ssse3"),
    "Penryn": ("Conroe", "cx16 sse4_1"),
    "Nehalem": ("Penryn", "popcnt sse4_2"),
    "Westmere": ("Nehalem", "aes pclmulqdq"),
    "SandyBridge": ("Westmere", "avx xsave"),
    "IvyBridge": ("SandyBridge", "f16c fsgsbase rdrand"),
    "Haswell": ("IvyBridge", "abm avx2 bmi1 bmi2 fma invpcid movbe"),
    "Broadwell": ("Haswell", "adx rdseed"),
    "Skylake-Client": ("Broadwell", "xsavec"),
    "Skylake-Server": ("Skylake-Client", "avx512bw avx512cd avx512dq avx512f avx512vl clwb"),
    "Cascadelake-Server": ("Skylake-Server", "avx512_vnni"),
    "Cooperlake": ("Cascadelake-Server", "avx512_bf16"),
    "Icelake-Server": (
        "Cascadelake-Server",
        "avx512_bitalg avx512_vbmi2 avx512_vpopcntdq avx512vbmi gfni vaes vpclmulqdq",
    ),
    "SapphireRapids": (
        "Icelake-Server",
        "amx_bf16 amx_int8 amx_tile avx512_bf16 avx512_fp16 avx512ifma avx_vnni sha_ni",
    ),
    "GraniteRapids": ("SapphireRapids", ""),
    "Opteron_G2": ("", "cx16"),
    "Opteron_G3": ("Opteron_G2", "abm misalignsse popcnt sse4a"),
    "Opteron_G4": ("Opteron_G3", "aes avx fma4 pclmulqdq sse4_1 sse4_2 ssse3 xop xsave"),
    "Opteron_G5": ("Opteron_G4", "f16c fma tbm"),
    "EPYC": (
        "Opteron_G3",
        "adx aes avx avx2 bmi1 bmi2 clflushopt f16c fma fsgsbase movbe pclmulqdq rdrand rdseed sha_ni sse4_1 sse4_2 "
        "ssse3 xsave xsavec",
    ),
    "EPYC-Rome": ("EPYC", "clwb rdpid"),
    "EPYC-Milan": ("EPYC-Rome", "erms invpcid"),
    "EPYC-Genoa": (
        "EPYC-Milan",
        "avx512_bf16 avx512_bitalg avx512_vbmi2 avx512_vnni avx512_vpopcntdq avx512bw avx512cd avx512dq avx512f "
        "avx512ifma avx512vbmi avx512vl gfni vaes vpclmulqdq",
    ),
}
"""Type → the type that it extends, and what it adds."""

_UNNAMED = (
    "vmx svm hle rtm mpx pku pcid pdpe1gb la57 smep smap umip rdtscp 3dnowprefetch xsaveopt xsaves clzero rdpru "
    "wbnoinvd movdiri movdir64b serialize tsxldtrk avx512_vp2intersect"
)
_USED = frozenset(" ".join([_UNNAMED, *(added for _, added in _NAMED.values())]).split()) - {"erms"}
"""Features that a guest's kernel or programs use if they find them. The kernel lists many more, which differ with
microcode, firmware settings and power management, or are only hints."""

_VARIANT = re.compile(r"(?P<name>.+?)(?P<no_tsx>-noTSX)?(?:-IBRS|-IBPB)?(?:-v(?P<version>\d+))?")
_NO_TSX_SINCE = {
    "Haswell": 2, "Broadwell": 2, "Skylake-Client": 3, "Skylake-Server": 3, "Cascadelake-Server": 3, "Cooperlake": 99,
    "Icelake-Server": 2, "SapphireRapids": 99, "GraniteRapids": 99,
}  # fmt: skip
"""The types with transactional memory, which many nodes have switched off, and their first version without it."""


def inherited_features(cpu: str) -> frozenset[str]:
    """Return the features that a VM with that setting ``cpu`` gets if its node has them; nothing for a named type."""
    kind = cpu.partition(",")[0].removeprefix("cputype=")
    return (_USED | LEVELS["x86-64-v4"]) - _flags(cpu, "-") if kind in ("host", "max") else frozenset()


def _flags(cpu: str, sign: str) -> set[str]:
    """Return the features that the setting switches on (``+``) or off (``-``)."""
    flags = []
    for option in cpu.split(","):
        if option.startswith("flags="):
            flags += option.removeprefix("flags=").split(";")
    return {flag[1:].replace("-", "_") for flag in flags if flag.startswith(sign)}


def needed_features(cpu: str) -> frozenset[str]:
    """Return the features that a node's processor needs for a VM's setting ``cpu`` (qm.conf(5)).

    These are the flags that it switches on, and those of its type if we know that type.
    """
    kind = cpu.partition(",")[0].removeprefix("cputype=")
    wanted = _flags(cpu, "+")
    if kind in LEVELS:  # PVE's own types, such as x86-64-v3
        return LEVELS[kind] | wanted
    variant = _VARIANT.fullmatch(kind.replace("Icelake-Client", "Icelake-Server"))
    if variant is None or variant["name"] not in _NAMED:
        return frozenset(wanted)
    name = variant["name"]
    if name in _NO_TSX_SINCE and not variant["no_tsx"] and int(variant["version"] or 1) < _NO_TSX_SINCE[name]:
        wanted |= {"hle", "rtm"}  # the flags of Intel TSX, which later versions of the type have dropped
    while name:  # each type extends an older one
        name, added = _NAMED[name]
        wanted |= set(added.split())
    return frozenset(wanted)
