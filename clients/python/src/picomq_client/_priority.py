"""A job's priority, which travels in a header of its record."""

from __future__ import annotations

import re
from collections.abc import Mapping

PRIORITY_HEADER = "pico-priority"
#: Priorities go from the negative of this up to it.
PRIORITY_MAX = 100
PRIORITY_TEXT = re.compile(r"[+-]?[0-9]{1,3}")


def priority_headers(priority: int | None) -> list[tuple[str, str]]:
    """The default needs no header."""
    if priority is not None and (not isinstance(priority, int) or isinstance(priority, bool) or abs(priority) > PRIORITY_MAX):
        raise ValueError(f"priority is {priority!r}; pass an int from -{PRIORITY_MAX} to {PRIORITY_MAX}, where higher goes first")
    # The text of an `IntEnum` is its name in Python 3.10.
    return [(PRIORITY_HEADER, str(int(priority)))] if priority else []


def priority_of(headers: Mapping[str, str | bytes | None]) -> int:
    """Returns 0 if the header is absent or invalid."""
    text = headers.get(PRIORITY_HEADER)
    if isinstance(text, str) and PRIORITY_TEXT.fullmatch(text) and abs(int(text)) <= PRIORITY_MAX:
        return int(text)
    return 0
