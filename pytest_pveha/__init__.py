"""Prove, with measurements and signed evidence, that a Proxmox VE cluster's high availability really works.

contributing/architecture.md shows the packages as layers, and each one's docstring says what it may import. All may
also import ``terms`` and the small modules here, such as ``clock`` and ``errors``.
"""

__version__ = "0.9.0"
