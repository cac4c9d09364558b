"""The servers of a simulated site: REST, SSH, IPMI, Redfish, the backup server and guests' ports.

They answer from the state of ``sim.world``, and may import only ``sim``.
"""
