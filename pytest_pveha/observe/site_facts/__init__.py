"""Facts that checks, plans and faults need beforehand, such as backups, boot times, fence paths and guests' needs.

Each file asks the site one such question. It may import what ``observe`` may.
"""
