"""Finds the parts of a nested value, and names their places, such as `users[0].password`."""

from __future__ import annotations

import dataclasses
import math
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Literal, NamedTuple

SCALAR_TYPES = frozenset({str, int, bool, type(None)})


class Segment(NamedTuple):
    """Leads to the `value` or the `key` of a mapping's entry, to an `item` of a sequence, or to a `member` of a set."""

    kind: Literal["value", "key", "item", "member"]
    key: object
    position: int


Path = tuple[Segment, ...]


def find(value: object, is_wanted: Callable[[object], bool], parents: tuple[int, ...] = ()) -> Iterator[tuple[Path, Any]]:
    """Yields the wanted parts with their paths. It passes over the scalars that JSON can represent, and over cycles."""
    if is_wanted(value):
        yield (), value
        return
    if id(value) in parents:
        return
    for segment, part in _parts_of(_contents_of(value)):
        for path, found in find(part, is_wanted, (*parents, id(value))):
            yield (segment, *path), found


def follow(value: object, path: Path) -> list[Any]:
    """Returns what another form of the same value has at this path. A set has no order, so the path leads to all its members."""
    found = [value]
    for segment in path:
        found = [part for each in found for part in _parts_at(_contents_of(each), segment)]
    return found


def describe(path: Path) -> str:
    text = ""
    for kind, key, position in path:
        if kind == "key":
            text += ".keys()"
        elif kind != "value":
            text += f"[{position}]"
        else:
            text += f".{key}" if isinstance(key, str) and key.isidentifier() else f"[{key!r}]"
    return f"the field {text.removeprefix('.')}" if path else "the value"


def _parts_of(contents: object) -> Iterable[tuple[Segment, object]]:
    if isinstance(contents, Mapping):
        for position, (key, part) in enumerate(contents.items()):
            if not _is_plain(key):
                yield Segment("key", key, position), key
            if not _is_plain(part):
                yield Segment("value", key, position), part
    elif isinstance(contents, (list, tuple, deque, set, frozenset)):
        for position, part in enumerate(contents):
            if not _is_plain(part):
                yield Segment("member" if isinstance(contents, (set, frozenset)) else "item", None, position), part


def _parts_at(contents: object, segment: Segment) -> list[object]:
    kind, key, position = segment
    if isinstance(contents, Mapping):
        if kind == "key":
            return list(contents)
        if key in contents:
            return [contents[key]]
        if str(key) in contents:
            return [contents[str(key)]]
        # JSON has turned the key into a text of its own.
        return [] if type(key) is str else list(contents.values())[position : position + 1]
    if kind == "member" and isinstance(contents, (list, set, frozenset)):
        return list(contents)
    if kind == "item" and isinstance(contents, (list, tuple, deque)) and position < len(contents):
        return [contents[position]]
    return []


def _is_plain(value: object) -> bool:
    return type(value) in SCALAR_TYPES or (type(value) is float and math.isfinite(value))


def _contents_of(value: Any) -> object:
    """Returns the fields of a dataclass or a Pydantic model under the names that they have in JSON, and any other value as it is."""
    value_type = type(value)
    if value_type is dict or value_type is list:
        return value
    if dataclasses.is_dataclass(value_type):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    if getattr(value_type, "__pydantic_root_model__", False):
        return _contents_of(value.root)
    if hasattr(value_type, "__pydantic_serializer__"):
        fields = {field.serialization_alias or name: vars(value).get(name) for name, field in value_type.model_fields.items()}
        computed_fields = value_type.__pydantic_decorators__.computed_fields
        computed = {field.info.alias or name: getattr(value, name) for name, field in computed_fields.items()}
        return {**fields, **(value.model_extra or {}), **computed}
    return value
