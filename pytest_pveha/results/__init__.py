"""What people read of finished runs: reports, a site's history, comparisons, and the overview of all sites.

The verdict comes from ``judge``, and the record to sign from ``acceptance``. Each subpackage says what it may import.
"""
