"""Reasons against a fault: rules that yield their objections as findings, and what they ask the site.

A new rule of the interlock belongs here. It may import what ``faults`` may.
"""
