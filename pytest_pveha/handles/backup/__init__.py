"""Backups: their jobs, the Proxmox Backup Server, and the guests that we restore from them.

It may import what ``handles`` may.
"""
