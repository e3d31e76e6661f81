"""Dumps a Pydantic model that has binary data. Pydantic writes bytes as text, and fails if they are not UTF-8."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any


def dump_with_binary_fields(model: Any, check: Callable[[object], Any]) -> object:
    """Leaves the fields with such bytes as they are, for the caller to convert. `check` gets the dump of the others, and may change it."""
    model_class = type(model)
    if getattr(model_class, "__pydantic_root_model__", False):
        return model.root
    fields = {**model_class.model_fields, **model_class.model_computed_fields}
    binary = [name for name in (*fields, *(model.model_extra or ())) if _is_binary(model, name)]
    dumped = check(model.model_dump(mode="json", by_alias=True, exclude=set(binary)))
    return {**dumped, **{_key_of(name, fields.get(name)): getattr(model, name) for name in binary}}


def _is_binary(model: Any, name: str) -> bool:
    try:
        model.model_dump(mode="json", include={name})
    except UnicodeDecodeError:
        return True
    return False


def _key_of(name: str, field: object) -> str:
    return getattr(field, "serialization_alias", None) or getattr(field, "alias", None) or name
