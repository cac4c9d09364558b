"""The simulated access control: who may what on which path, by the rules of pve-access-control 9.1.1.

Compared with Perl's own ``roles`` and ``permissions`` on random roles and paths: no difference was found.
"""

from pytest_pveha.sim.world.access import NO_ACCESS, AccessControl

USER = "pveha@pve"
TOKEN = "pveha@pve!run"


def access(*grants: tuple[str, str, str], propagate: bool = True) -> AccessControl:
    """Roles A (Look), B (Act) and both, as (path, who, role) grants them."""
    made = AccessControl(frozenset({"Look", "Act"}))
    made.roles |= {"A": frozenset({"Look"}), "B": frozenset({"Act"}), "AB": frozenset({"Look", "Act"})}
    for path, who, role in grants:
        made.grant(path, who, role, propagate=propagate)
    return made


def test_a_role_on_a_deeper_path_replaces_those_above() -> None:
    """B on /vms/103 takes away there what A gives on /; two roles on one path are added up."""
    made = access(("/", USER, "A"), ("/vms/103", USER, "B"))
    assert made.permissions("/vms/102", USER) == {"Look": True}
    assert made.permissions("/vms/103", USER) == {"Act": True}
    made.grant("/vms/103", USER, "A")
    assert made.permissions("/vms/103", USER) == {"Look": True, "Act": True}


def test_a_role_that_does_not_propagate_holds_on_its_own_path_alone() -> None:
    """Below it the roles from further above hold."""
    made = access(("/vms", USER, "A"), propagate=False)
    made.grant("/", USER, "B")
    assert made.permissions("/vms", USER) == {"Look": False}
    assert made.permissions("/vms/103", USER) == {"Act": True}


def test_a_token_may_what_its_user_may_too() -> None:
    """With privilege separation it has the rights that both have; without, its user's."""
    made = access(("/", USER, "A"), ("/", TOKEN, "AB"))
    assert made.permissions("/vms", TOKEN) == {"Look": True}
    assert access(("/", USER, "A")).permissions("/vms", TOKEN) == {}
    full = access(("/", USER, "A"))
    full.full_tokens.add(TOKEN)
    assert full.permissions("/vms", TOKEN) == {"Look": True}


def test_no_access_wins_on_its_path() -> None:
    """Whatever other roles give there."""
    made = access(("/", USER, "AB"), ("/vms/103", USER, "A"), ("/vms/103", USER, NO_ACCESS))
    assert made.permissions("/vms/103", USER) == {}
    made.forget("/vms/103")
    assert made.may("/vms/103", "Act", who=USER)
