"""Numbers of things in a sentence."""


def counted(count: int, thing: str, things: str = "") -> str:
    """Return ``1 node``, ``2 nodes``."""
    if count == 1:
        return f"1 {thing}"
    return f"{count} {things or f'{thing}s'}"


def guests_are(count: int) -> str:
    return counted(count, "guest is", "guests are")
