"""One run, from the lease of its site to the seal of its folder.

``plan`` is the plan as a document, which runs store and people approve; ``planning`` prepares its contents. The files
here may import the layers below and ``forecast``, but not ``selection``, ``planning`` or ``update``.
"""
