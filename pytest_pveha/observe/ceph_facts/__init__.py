"""What we know of Ceph: its maps, its clients, and what the loss of OSDs would cost.

The conditions about Ceph are in ``observe.ceph``. It may import what ``observe`` may.
"""
