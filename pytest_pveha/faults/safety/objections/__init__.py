"""Reasons against a fault: rules that yield their objections as findings, and what they ask the site."""
