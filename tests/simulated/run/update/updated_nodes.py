"""Lets an update's command plant a defect. The simulator imports this file."""


class OnUpdatedNodes:
    """A site on which a defect acts only where the command has run."""

    def __init__(self, site, is_updated):
        self._site = site
        self._is_updated = is_updated

    def __getattr__(self, name):
        return getattr(self._site, name)

    def _applies(self, about):
        nodes = [one for one in about if hasattr(one, "life")]
        nodes = nodes or [self._site.world.nodes[one.config_node] for one in about if hasattr(one, "vmid")]
        return not nodes or self._is_updated(nodes[-1])

    def on(self, event, act):
        self._site.on(event, lambda *about: self._applies(about) and act(*about))

    def replace(self, answer, function):
        def answered(usual, *about):
            return function(usual, *about) if answer == "guest_drives" or self._applies(about) else usual

        self._site.replace(answer, answered)
