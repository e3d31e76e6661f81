"""Encodes the values of jobs, reports, results, steps, signals and records as JSON."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import json
import os
import uuid
from collections.abc import Callable, Mapping
from typing import Any

from ._lazy_text import is_lazy_text, resolve_keys, resolve_text
from ._model_bytes import dump_with_binary_fields
from ._model_json_fields import with_json_fields_as_text
from ._model_losses import first_loss, is_not_finite, is_secret, with_nulls
from ._value_paths import Path, describe, find

#: A JSON object from the server.
Document = dict[str, Any]
#: Returns the JSON form of a part, or None to leave it to the usual rules.
ConvertOther = Callable[[object], Document | None]
#: Their arrays and numbers lose nothing as lists. A Series of pandas would lose its labels.
ARRAY_PACKAGES = ("numpy", "torch")


def encode_json(value: object, convert_other: ConvertOther | None = None) -> bytes:
    """Returns the value as JSON in UTF-8. Raises `TypeError` or `ValueError` if JSON cannot represent it.

    A Pydantic model that would lose a secret, NaN or an infinity is rejected too.
    """
    converter = _Converter(value, convert_other)
    try:
        text = converter.encode()
    except RecursionError:
        raise ValueError("the value is nested too deeply for JSON; flatten it") from None
    except ValueError as error:
        place = converter.place_of(is_not_finite)
        raise ValueError(f"{place} cannot be encoded as JSON: {error}; replace NaN, NaT, an infinity or a cycle in it") from None
    except TypeError as error:
        if converter.converting is not None:
            raise
        place = converter.place_of(_has_invalid_key)
        raise TypeError(f"{place} cannot be encoded as JSON: {error}; convert its keys to str") from None
    if converter.loss is not None:
        raise ValueError(f"the value cannot be encoded as JSON: {converter.loss}")
    # A lone surrogate, which a file name can have, is not UTF-8. This writes it as the escape that JSON has for it.
    return text.encode("utf-8", "backslashreplace")


def json_object(members: Mapping[str, bytes]) -> bytes:
    """Joins values that are JSON already into an object."""
    return b"{" + b",".join(encode_json(name) + b":" + value for name, value in members.items()) + b"}"


class _Converter:
    """Converts the parts of one value."""

    def __init__(self, root: object, convert_other: ConvertOther | None) -> None:
        #: Describes the first field that was lost.
        self.loss: str | None = None
        #: After an error, this is the part that has caused it, or None if the `json` module has raised it.
        self.converting: object = None
        self._root = root
        self._convert_other = convert_other
        #: Each model with its dump, by its id. A second dump would find an `Iterable` field used up.
        self._dumps: dict[int, tuple[object, object]] = {}

    def encode(self) -> str:
        try:
            return _to_text(self._root, self.convert)
        except TypeError:
            if self.converting is not None:
                raise
        # The `json` module has rejected a key, for which it has no hook. Looking for lazy keys first would slow every other value.
        return _to_text(resolve_keys(self._root), lambda part: resolve_keys(self.convert(part)))

    def place_of(self, is_invalid: Callable[[object], bool]) -> str:
        """Names the part whose conversion has failed, or else the first invalid one."""
        if self.converting is not None:
            return describe(self._path_of(self.converting))
        return describe(self._first_path(is_invalid))

    def convert(self, value: object) -> object:
        self.converting = value
        converted = self._to_plain(value)
        self.converting = None
        return converted

    def _to_plain(self, value: object) -> object:
        """Converts the common types that the `json` module does not know. They are read back as the plain value."""
        # This comes first, because an exception may also be a dataclass or a mapping.
        if self._convert_other is not None and (converted := self._convert_other(value)) is not None:
            return converted
        if isinstance(value, datetime.date | datetime.time):
            # The missing date of pandas is a `datetime`, and like NaN differs from itself.
            if value != value:
                raise ValueError("NaT is not a date")
            return value.isoformat()
        if isinstance(value, uuid.UUID | decimal.Decimal):
            return str(value)
        if is_lazy_text(value):
            return resolve_text(value)
        if isinstance(value, enum.Enum):
            return value.value
        if isinstance(value, os.PathLike):
            return os.fspath(value)
        if isinstance(value, Mapping):
            return dict(value)
        if dataclasses.is_dataclass(value) and not isinstance(value, type):
            return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
        if _is_model(value):
            if id(value) not in self._dumps:
                self._dumps[id(value)] = (value, self._dump_model(value))
            return self._dumps[id(value)][1]
        if is_secret(value):
            # No serializer applies to a secret outside a model, even in a Pydantic dataclass.
            remedy = "leave it out, or pass its get_secret_value()"
            raise TypeError(f"{describe(self._path_of(value))} is a secret, and cannot be encoded as JSON; {remedy}")
        if type(value).__module__.partition(".")[0] in ARRAY_PACKAGES and hasattr(value, "tolist"):
            return _array_to_list(value)
        remedy = "convert it to a dict, a list, a str or a number"
        raise TypeError(f"{describe(self._path_of(value))} of type {type(value).__name__} cannot be encoded as JSON; {remedy}")

    def _dump_model(self, model: Any) -> object:
        try:
            # A Pydantic model reads its fields by their aliases, so it must write them that way too.
            return self._checked_dump(model, model.model_dump(mode="json", by_alias=True))
        except UnicodeDecodeError:
            if self._convert_other is None or not hasattr(type(model), "model_fields"):
                raise
        return dump_with_binary_fields(model, lambda dumped: self._checked_dump(model, dumped))

    def _checked_dump(self, model: Any, dumped: object) -> object:
        if self.loss is None and (loss := first_loss(model, dumped)) is not None:
            self.loss = f"{describe(self._path_of(model) + loss.path)} {loss.problem}"
        return with_json_fields_as_text(model, dumped if self.loss is None else with_nulls(dumped))

    def _path_of(self, part: object) -> Path:
        return self._first_path(lambda each: each is part)

    def _first_path(self, is_wanted: Callable[[object], bool]) -> Path:
        """It does not look inside models, which convert their own fields."""
        found = find(self._root, lambda each: is_wanted(each) or _is_model(each))
        try:
            return next((path for path, part in found if is_wanted(part)), ())
        except RecursionError:
            return ()


def _to_text(value: object, convert: Callable[[object], object]) -> str:
    return json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=convert).encode(value)


def _is_model(value: object) -> bool:
    return callable(getattr(value, "model_dump", None))


def _has_invalid_key(value: object) -> bool:
    return isinstance(value, Mapping) and not all(isinstance(key, str | int | float | None) or is_lazy_text(key) for key in value)


def _array_to_list(array: Any) -> object:
    """`tolist` would turn NumPy's dates and durations into numbers or objects, depending on their unit."""
    kind = getattr(array.dtype, "kind", None)
    if kind == "m":
        raise TypeError("a timedelta64 cannot be encoded as JSON; convert it to a number of seconds")
    if kind != "M":
        return array.tolist()
    if (array != array).any():
        raise ValueError("NaT is not a date")
    return array.astype(str).tolist()
