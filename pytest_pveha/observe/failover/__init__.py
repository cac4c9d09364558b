"""The one model of a failover: what becomes of each guest if nodes are lost. Pure; ``model.failover`` is the way in.

It also decides where planned moves can take a guest. It may import only ``handles``.
"""
