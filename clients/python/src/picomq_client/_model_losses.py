"""Finds what a Pydantic model loses in JSON: a secret becomes stars, and NaN or an infinity becomes null.

The model's JSON is compared with its dump as Python objects. So Pydantic itself applies the exclusions, aliases and serializers, and a
value that the model maps on purpose is no loss. Pydantic is never imported: if a value is a model, its modules are loaded.
"""

from __future__ import annotations

import functools
import math
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from ._value_paths import Path, find, follow

MASK = "**********"
SECRET_REMEDY = "exclude the field, or reveal it with get_secret_value(), for example in a field_serializer"
NUMBER_REMEDY = "replace it with None or a text, for example in a field_serializer"


@dataclass(frozen=True)
class Loss:
    """`problem` continues a sentence that begins with the field. It never contains a secret."""

    path: Path
    problem: str


def is_secret(value: object) -> bool:
    return hasattr(type(value), "get_secret_value")


def is_not_finite(value: object) -> bool:
    return isinstance(value, float) and not math.isfinite(value)


def first_loss(model: Any, dumped: object) -> Loss | None:
    """`dumped` is the model's dump in the mode `json`."""
    if not hasattr(type(model), "__pydantic_serializer__"):
        return None
    nulls = _Nulls(model)
    for path, original in find(_dump_objects(model), _may_be_lost):
        if not is_not_finite(original):
            if _is_masked(original, dumped, path):
                return Loss(path, f"is a secret, which Pydantic replaces with a mask; {SECRET_REMEDY}")
            continue
        for written in follow(dumped, path):
            if is_not_finite(written) or (written is None and not nulls.is_meant(path)):
                return Loss(path, f"is {original}, for which JSON has only null; {NUMBER_REMEDY}")
    return None


def with_nulls(dumped: object) -> object:
    """Pydantic leaves NaN and the infinities in a field of the type `float`. This makes them null, as in its other fields."""
    if isinstance(dumped, dict):
        return {key: with_nulls(part) for key, part in dumped.items()}
    if isinstance(dumped, list):
        return [with_nulls(part) for part in dumped]
    return None if is_not_finite(dumped) else dumped


def _dump_objects(model: Any) -> object:
    try:
        return model.model_dump(mode="python", by_alias=True)
    except Exception:
        # Some models can be dumped only as JSON, such as one with a set of models. Their own fields are the next best.
        return model


def _may_be_lost(value: object) -> bool:
    return type(value) not in (dict, list) and (is_not_finite(value) or is_secret(value) or isinstance(value, Iterator))


def _is_masked(original: object, dumped: object, path: Path) -> bool:
    written = follow(dumped, path)
    if written and not isinstance(original, Iterator):
        return any(_is_mask_of(original, each) for each in written)
    # The first dump has used up an `Iterable` field, or a serializer that runs only for JSON has moved the secret. So only the nearest
    # part of the JSON is left to judge by.
    while not written:
        path = path[:-1]
        written = follow(dumped, path)
    return _contains_mask(written)


def _contains_mask(written: object) -> bool:
    if isinstance(written, dict):
        return any(map(_contains_mask, written.values()))
    if isinstance(written, list):
        return any(map(_contains_mask, written))
    return written == MASK


def _is_mask_of(original: Any, written: object) -> bool:
    if not isinstance(written, str) or written not in (MASK, str(original)):
        return False
    return original.get_secret_value() not in (written, written.encode())


class _Nulls:
    """Tells the null of a serializer that runs only for JSON from Pydantic's default, which goes away if Pydantic is told to keep NaN."""

    def __init__(self, model: object) -> None:
        self._model = model
        self._dumps_by_id: dict[int, list[object]] = {}
        #: Keeps the models of computed fields alive, or others could get their ids.
        self._holders: list[object] = []

    def is_meant(self, path: Path) -> bool:
        # A model in an `Any` field is dumped with its own settings, so each model on the path is asked.
        for depth in range(len(path) + 1):
            for holder in follow(self._model, path[:depth]):
                if getattr(type(holder), "model_config", {}).get("ser_json_inf_nan") == "null":
                    return True
                if hasattr(type(holder), "__pydantic_serializer__") and self._is_default(holder, path[depth:]):
                    return False
        return True

    def _is_default(self, holder: Any, path: Path) -> bool:
        if id(holder) not in self._dumps_by_id:
            self._holders.append(holder)
            serializers = (holder.__pydantic_serializer__, _serializer_that_keeps_nan(holder.__class__))
            self._dumps_by_id[id(holder)] = [each.to_python(holder, mode="json", by_alias=True, warnings=False) for each in serializers]
        usual, kept = self._dumps_by_id[id(holder)]
        return None in follow(usual, path) and any(map(is_not_finite, follow(kept, path)))


@functools.lru_cache(maxsize=128)
def _serializer_that_keeps_nan(model_class: Any) -> Any:
    return sys.modules["pydantic_core"].SchemaSerializer(model_class.__pydantic_core_schema__, {"ser_json_inf_nan": "constants"})
