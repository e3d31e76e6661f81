"""Resolves Django's lazy strings, such as those of `gettext_lazy`. Django is never imported: if there is such a string, it is loaded."""

from __future__ import annotations

import copy
import dataclasses
import enum
import sys
from collections.abc import Mapping
from typing import TypeVar

from ._concurrency.loops import call_on_loop
from ._concurrency.scope import current_scope

T = TypeVar("T")


def is_lazy_text(value: object) -> bool:
    promise = getattr(sys.modules.get("django.utils.functional"), "Promise", None)
    # A lazy value has the methods of its type. A lazy list or number must not become text.
    return promise is not None and issubclass(type(value), promise) and hasattr(type(value), "casefold")


def resolve_text(value: T) -> T | str:
    """Returns a lazy string's text in the caller's language, and any other value as it is."""
    if value is None or not is_lazy_text(value):
        return value
    scope = current_scope()
    if scope is None or scope.loop is None:
        return str(value)
    # An awaitable call runs on a thread of its own, from which Django hides the active language.
    return str(call_on_loop(scope.loop, lambda: str(value)))


def resolve_keys(value: object) -> object:
    """Returns a copy of nested dicts and lists, with text in place of each lazy key."""
    if isinstance(value, dict):
        return {resolve_text(key): resolve_keys(part) for key, part in value.items()}
    if isinstance(value, list | tuple):
        return [resolve_keys(part) for part in value]
    return value


def resolve_texts(value: object) -> object:
    """Returns a copy with text in place of each lazy string, at any depth. Without Django, it returns the value itself."""
    if isinstance(value, str | int | float | None) or "django.utils.functional" not in sys.modules:
        return value
    if isinstance(value, Mapping):
        return {resolve_text(key): resolve_texts(part) for key, part in value.items()}
    if isinstance(value, list | tuple):
        return [resolve_texts(part) for part in value]
    if dataclasses.is_dataclass(value) and not isinstance(value, type | enum.Enum):
        resolved = copy.copy(value)
        for field in dataclasses.fields(value):
            # The class may be frozen.
            object.__setattr__(resolved, field.name, resolve_texts(getattr(value, field.name)))
        return resolved
    return resolve_text(value)
