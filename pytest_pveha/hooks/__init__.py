"""The hooks that make a pytest session a run on a site: selection, signals, outcomes, reports and seal.

The fixtures are here too. ``plugin`` loads this package only when a session needs it. It may import the layers below
it, but not ``cli`` or ``sim``.
"""
