"""Checks the value of a signal. If the check's error ends the attempt, the server lets another signal replace that one."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .checks import NAME_CHARACTERS_MAX
from .delivery import Delivery

SignalParser = Callable[[Any], object]


def parse_signal(delivery: Delivery, name: str, value: object, parse: SignalParser | None) -> object:
    """Returns the value unchanged if the wait has timed out."""
    position = None if parse is None else delivery.position_of_signal(name)
    if parse is None or position is None:
        return value
    try:
        return parse(value)
    except Exception as error:
        delivery.note_invalid_signal(name_of_invalid_signal(name, position), error)
        raise


def name_of_invalid_signal(name: str, position: int) -> str:
    """Returns the `failedStep` that `docs/reference/steps.md` asks for. The server counts the length of a name in UTF-16 units."""
    suffix = f" (invalid, record {position})"
    units = name.encode("utf-16-le", "surrogatepass")[: 2 * (NAME_CHARACTERS_MAX - len(suffix))]
    return units.decode("utf-16-le", "replace") + suffix
