"""The one model of a failover: what becomes of each guest if nodes are lost. Pure; ``model.failover`` is the way in."""
