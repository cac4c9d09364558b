"""What all sealed runs of a site prove today, and the record to sign.

Two files have all rules: ``what_counts.py`` decides which results count, and ``requirements.py`` what they prove. The
record, ``pveha due``, ``--if-due``, the page of all sites and the metrics only read the ``Status`` that they return.
A single run's report is in ``results/report``. This package may import ``run`` and the parts below it.
"""
