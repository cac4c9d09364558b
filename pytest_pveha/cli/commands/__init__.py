"""The commands of ``pveha``: each file adds the parser of one command, and runs it.

A new command also needs its place in ``cli._GROUPS``. The files may import all packages.
"""
