"""An assessment as one HTML file that needs no other."""

from markupsafe import Markup

from pytest_pveha import __version__
from pytest_pveha.cli.assess import drawing, text
from pytest_pveha.cli.assess.assessment import Assessment
from pytest_pveha.results.report.html import templates
from pytest_pveha.terms.words import clean


def page(result: Assessment) -> str:
    """Return the page."""
    bands = list(drawing.bands(result.forecast)) if result.forecast else []
    bands += drawing.outage_bands(result.situation) if result.situation else []
    template = templates().get_template("assessment.html.j2")
    return template.render(result=result, text=text, drawing=drawing, bands=bands, coded=_coded, version=__version__)


def _coded(sentence: str) -> Markup:
    """Return the sentence with its `commands` as code."""
    parts = clean(sentence).split("`")
    return Markup().join(
        Markup("<code>{}</code>").format(part) if number % 2 else part for number, part in enumerate(parts)
    )
