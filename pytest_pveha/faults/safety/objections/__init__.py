"""Reasons against a fault: rules that return an objection with its figures, or None, and what they ask the site."""
