"""How ``pveha demo`` holds back a pytest that it has started early."""

from typing import Final

HEAD_START: Final = "PVEHA_HEAD_START"
"""The variable that names a pipe's descriptor. A byte there says that it is this pytest's turn."""
