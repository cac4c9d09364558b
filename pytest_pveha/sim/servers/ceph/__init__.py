"""Ceph's answers as JSON: the output of ``ceph ... -f json``, and what PVE's API passes on of it.

Shapes: Ceph's documentation and output of Pacific to Tentacle; recorded/ceph-samples.json. Keys that Ceph omits when
they are zero are omitted here. They may import only ``sim``.
"""
