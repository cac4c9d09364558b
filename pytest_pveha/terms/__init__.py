"""The terms that all parts share: findings, verdicts, and how people read figures."""
