"""Sizes for people to read."""


def gib(size: float) -> str:
    """Return a number of bytes as ``1.5 GiB``."""
    return f"{size / 2**30:.1f} GiB"
