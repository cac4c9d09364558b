"""Hold a verdict to its published JSON Schema."""

from functools import cache

from jsonschema import Draft202012Validator

from pytest_pveha.judge.schema import verdict_schema


def validate_verdict(verdict: object) -> None:
    """Raise ValidationError unless the content of a verdict.json fits the schema."""
    _validator().validate(verdict)


@cache
def _validator() -> Draft202012Validator:
    """Check the schema itself only once. That takes far longer than checking a verdict."""
    Draft202012Validator.check_schema(verdict_schema())
    return Draft202012Validator(verdict_schema())
