"""The type variables for a job's body and a step's value.

Both come back as parsed JSON. So a method that returns one has an overload with `JsonValue`, which keeps a type that JSON preserves, and
a last one with `Value`, which returns `Any`. With `object` in place of `Value`, mypy would find them ambiguous for `dict[str, Any]`.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, ClassVar, Generic, Protocol, TypeAlias, cast, overload

from ._durations import Seconds

if TYPE_CHECKING:
    # `typing.TypeVar` has no default before Python 3.13. Type checkers know this module even if it is not installed.
    from typing_extensions import TypeVar

    Value = TypeVar("Value")

    class _Exactly(Protocol[Value]):
        """Matches a class but not its subclasses, because an `IntEnum` comes back as an `int`, and a `Counter` as a `dict`."""

        @property  # type: ignore[override]
        def __class__(self) -> type[Value]: ...

        @__class__.setter
        def __class__(self, value: type[Value], /) -> None: ...

    # These two are protocols because `list` and `dict` are invariant: a `list[int]` is not a `list[_Json]`.
    class _JsonList(_Exactly[list[Any]], Protocol):
        def pop(self) -> _Json: ...

    class _JsonDict(_Exactly[dict[Any, Any]], Protocol):
        def popitem(self) -> tuple[_Exactly[str], _Json]: ...

    class _AnyTypedDict(Protocol):
        """The type system has no way to restrict the fields of a `TypedDict`."""

        __required_keys__: ClassVar[frozenset[str]]

    _Json: TypeAlias = _Exactly[str] | _Exactly[int] | _Exactly[float] | bool | _JsonList | _JsonDict | _AnyTypedDict | None

    JsonValue = TypeVar("JsonValue", bound=_Json)
    Body = TypeVar("Body", default=Any)
    Body_co = TypeVar("Body_co", covariant=True, default=Any)
else:
    from typing import TypeVar

    Value = TypeVar("Value")
    JsonValue = TypeVar("JsonValue")
    Body = TypeVar("Body")
    Body_co = TypeVar("Body_co", covariant=True)


class HasBody(Generic[Body_co]):
    """The base of the classes whose `json` method has `returns_body`."""


class _JsonMethod(Protocol):
    @overload
    def __get__(self, instance: None, owner: object, /) -> Callable[[HasBody], Any]: ...

    @overload
    def __get__(self, instance: HasBody[JsonValue], owner: object, /) -> Callable[[], JsonValue]: ...

    @overload
    def __get__(self, instance: HasBody[Value], owner: object, /) -> Callable[[], Any]: ...


def returns_body(method: Callable[[Any], Any]) -> _JsonMethod:
    """Gives a `json` method its static type, and changes nothing at run time.

    Overloads on `self` do not work: mypy ignores a bound there, and returns `Any` for each body that has an `Any` in it.
    """
    return cast(_JsonMethod, method)


class _Next(Protocol[Body_co]):
    @overload
    def __call__(self, name: str, timeout: Seconds | None = None, *, parse: None = None) -> Body_co | None: ...

    @overload
    def __call__(self, name: str, timeout: Seconds | None = None, *, parse: Callable[[Any], Value]) -> Value | None: ...


class _NextAsync(Protocol[Body_co]):
    @overload
    def __call__(self, name: str, timeout: Seconds | None = None, *, parse: None = None) -> Coroutine[Any, Any, Body_co | None]: ...

    @overload
    def __call__(
        self, name: str, timeout: Seconds | None = None, *, parse: Callable[[Any], Value]
    ) -> Coroutine[Any, Any, Value | None]: ...


class _NextMethod(Protocol):
    @overload
    def __get__(self, instance: None, owner: object, /) -> Callable[..., Any]: ...

    @overload
    def __get__(self, instance: HasBody[JsonValue], owner: object, /) -> _Next[JsonValue]: ...

    @overload
    def __get__(self, instance: HasBody[Value], owner: object, /) -> _Next[Any]: ...


class _NextAsyncMethod(Protocol):
    @overload
    def __get__(self, instance: None, owner: object, /) -> Callable[..., Any]: ...

    @overload
    def __get__(self, instance: HasBody[JsonValue], owner: object, /) -> _NextAsync[JsonValue]: ...

    @overload
    def __get__(self, instance: HasBody[Value], owner: object, /) -> _NextAsync[Any]: ...


def returns_next_body(method: Callable[..., Any]) -> _NextMethod:
    """Like `returns_body`, for `Job.next`."""
    return cast(_NextMethod, method)


def returns_next_body_async(method: Callable[..., Any]) -> _NextAsyncMethod:
    return cast(_NextAsyncMethod, method)
