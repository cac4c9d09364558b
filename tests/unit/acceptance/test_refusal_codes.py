"""The rules name the codes of refusals, because they may not import the checks that define them."""

from pytest_pveha.acceptance import refusal_codes
from pytest_pveha.faults.safety import interlock
from pytest_pveha.faults.safety.objections.codes import CAUSES, ObjectionKind
from pytest_pveha.readiness.boot import WOULD_NOT_RETURN
from pytest_pveha.run import evacuations
from pytest_pveha.terms import left_out, refusals
from pytest_pveha.terms.finding import Code


def test_each_objection_about_the_site_is_a_defect_or_a_precaution() -> None:
    """Who adds one must say in ``refusal_codes.py`` whether it speaks against the site."""
    about_the_site = {code for code, kind in CAUSES.items() if kind is ObjectionKind.SITE}
    assert (refusal_codes.DEFECTS | refusal_codes.PRECAUTIONS) & CAUSES.keys() == about_the_site
    assert refusal_codes.DEFECTS.isdisjoint(refusal_codes.PRECAUTIONS)


def test_each_named_code_exists() -> None:
    defined = {*CAUSES, *WOULD_NOT_RETURN}
    for module in (interlock, evacuations, left_out, refusals):
        defined |= {code.name for code in vars(module).values() if isinstance(code, Code)}
    named = refusal_codes.DEFECTS | refusal_codes.PRECAUTIONS | refusal_codes.OBSTACLES
    assert (named | refusal_codes.CANNOT_BE_EMPTIED) - defined == set()
    assert evacuations.NOT_GRANTED <= refusal_codes.TOO_COSTLY
