"""What all sealed runs of a site prove today, and the record to sign.

``what_counts.py`` and ``counting/`` decide which results count, and ``requirements.py`` and ``proving/`` what they
prove. The record, the advice, ``--if-due`` and the overviews only read the ``Status`` that they return. A single run's
report is in ``results/report``. The rules and ``record.py`` import nothing that reads or changes a site.
"""
