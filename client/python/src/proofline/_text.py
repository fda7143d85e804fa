"""Reads the text files that people write, whichever editor saved them."""

from __future__ import annotations

import codecs
from pathlib import Path


def read_text(path: Path) -> str:
    """Reads UTF-8, or UTF-16 after a byte-order mark. Lines end with a line feed."""
    saved = path.read_bytes()
    is_utf16 = saved.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return saved.decode("utf-16" if is_utf16 else "utf-8-sig").replace("\r\n", "\n")
