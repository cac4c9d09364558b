"""Brings a site back to how it was found: after each test, and after a killed run."""
