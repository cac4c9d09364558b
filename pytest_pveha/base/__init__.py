"""What all parts need of this machine and of Python: errors, time, files, processes, extensions and the build.

Nothing here knows Proxmox VE, or imports another part.
"""
