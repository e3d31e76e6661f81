"""Writes a model's `pydantic.Json` fields as text, which is the only form that they validate.

Pydantic's `round_trip` does that, but it also drops computed fields. So only those texts are taken from such a dump.
"""

from __future__ import annotations

import json
from typing import Any


def with_json_fields_as_text(model: Any, dumped: object) -> object:
    """`dumped` is the model's dump in the mode `json`."""
    if not hasattr(type(model), "__pydantic_serializer__"):
        return dumped
    try:
        round_trip = model.model_dump(mode="json", by_alias=True, round_trip=True, warnings=False)
    except Exception:
        # A model may override `model_dump` with fewer options, or have a serializer that works only once.
        return dumped
    return _merge(dumped, round_trip)


def _merge(usual: object, round_trip: object) -> object:
    if usual == round_trip:
        return usual
    if isinstance(usual, dict) and isinstance(round_trip, dict):
        return {key: _merge(part, round_trip.get(key, part)) for key, part in usual.items()}
    # The lengths differ for an `Iterable` field, which the first dump has used up.
    if isinstance(usual, list) and isinstance(round_trip, list) and len(usual) == len(round_trip):
        return list(map(_merge, usual, round_trip))
    return round_trip if _is_json_of(round_trip, usual) else usual


def _is_json_of(text: object, value: object) -> bool:
    if not isinstance(text, str):
        return False
    try:
        parsed: object = json.loads(text)
    except ValueError:
        return False
    # The models inside the text lack their computed fields, so containers need not be equal.
    return type(parsed) is type(value) if isinstance(value, dict | list) else parsed == value
