"""The generated parts of the manual are up to date."""

from docs import update_blocks


def test_generated_text_is_that_of_the_code() -> None:
    """``make pages`` writes it."""
    for page in update_blocks.PAGES:
        text = page.read_text(encoding="utf-8")
        assert text == update_blocks.updated(text), page.name
