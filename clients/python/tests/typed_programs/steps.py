"""The types of steps. mypy checks this program, and reports each `type: ignore` whose line it accepts."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import Enum, IntEnum
from typing import Any, Generic, Literal, TypedDict, TypeVar

from pydantic import BaseModel
from typing_extensions import assert_type

from picomq_client import Job

T = TypeVar("T")


class Receipt(TypedDict):
    cents: int


@dataclass
class Point:
    x: int


class Color(Enum):
    RED = "red"


class Level(IntEnum):
    LOW = 1


class Unit(str, Enum):
    METER = "m"


class Model(BaseModel):
    cents: int


class Returns(Generic[T]):
    """Has a plain and an async function that return `T`."""

    value: T

    def plain(self) -> T:
        return self.value

    async def awaited(self) -> T:
        return self.value


def charge(cents: int, *, note: Any = None) -> Receipt:
    return {"cents": cents}


async def charge_async(cents: int) -> Receipt:
    return {"cents": cents}


def types_that_json_preserves_are_kept(job: Job[Receipt]) -> None:
    assert_type(job.step("a", Returns[str]().plain), str)
    assert_type(job.step("a", Returns[int]().plain), int)
    assert_type(job.step("a", Returns[float]().plain), float)
    assert_type(job.step("a", Returns[bool]().plain), bool)
    assert_type(job.step("a", Returns[None]().plain), None)
    assert_type(job.step("a", Returns[str | None]().plain), str | None)
    assert_type(job.step("a", Returns[Literal["paid", "open"]]().plain), Literal["paid", "open"])
    assert_type(job.step("a", Returns[list[int]]().plain), list[int])
    assert_type(job.step("a", Returns[list[Any]]().plain), list[Any])
    assert_type(job.step("a", Returns[dict[str, int]]().plain), dict[str, int])
    assert_type(job.step("a", Returns[dict[str, Any]]().plain), dict[str, Any])
    assert_type(job.step("a", Returns[dict[str, list[float | None]]]().plain), dict[str, list[float | None]])
    assert_type(job.step("a", Returns[Receipt]().plain), Receipt)
    assert_type(job.step("a", Returns[Receipt | None]().plain), Receipt | None)
    assert_type(job.step("a", Returns[list[Receipt]]().plain), list[Receipt])
    assert_type(job.step("a", Returns[dict[str, Receipt]]().plain), dict[str, Receipt])


def other_types_become_any(job: Job[Receipt]) -> None:
    assert_type(job.step("a", Returns[Any]().plain), Any)
    assert_type(job.step("a", Returns[object]().plain), Any)
    assert_type(job.step("a", Returns[datetime]().plain), Any)
    assert_type(job.step("a", Returns[datetime | None]().plain), Any)
    assert_type(job.step("a", Returns[tuple[int, int]]().plain), Any)
    assert_type(job.step("a", Returns[Point]().plain), Any)
    assert_type(job.step("a", Returns[Color]().plain), Any)
    assert_type(job.step("a", Returns[Level]().plain), Any)
    assert_type(job.step("a", Returns[Unit]().plain), Any)
    assert_type(job.step("a", Returns[Level | None]().plain), Any)
    assert_type(job.step("a", Returns[Model]().plain), Any)
    assert_type(job.step("a", Returns[list[datetime]]().plain), Any)
    assert_type(job.step("a", Returns[list[Level]]().plain), Any)
    assert_type(job.step("a", Returns[list[list[tuple[int, int]]]]().plain), Any)
    assert_type(job.step("a", Returns[dict[int, str]]().plain), Any)
    assert_type(job.step("a", Returns[dict[Unit, str]]().plain), Any)
    assert_type(job.step("a", Returns[dict[str, Point]]().plain), Any)
    assert_type(job.step("a", Returns[Counter[str]]().plain), Any)
    assert_type(job.step("a", Returns[Sequence[int]]().plain), Any)


async def async_steps_have_the_same_rule(job: Job[Receipt]) -> None:
    assert_type(await job.step_async("a", Returns[int]().plain), int)
    assert_type(await job.step_async("a", Returns[None]().plain), None)
    assert_type(await job.step_async("a", Returns[dict[str, Any]]().plain), dict[str, Any])
    assert_type(await job.step_async("a", Returns[list[Receipt]]().plain), list[Receipt])
    assert_type(await job.step_async("a", Returns[datetime]().plain), Any)
    assert_type(await job.step_async("a", Returns[Level]().plain), Any)
    assert_type(await job.step_async("a", Returns[Model]().plain), Any)
    assert_type(await job.step_async("a", Returns[tuple[int, int]]().plain), Any)
    assert_type(await job.step_async("a", Returns[int]().awaited), int)
    assert_type(await job.step_async("a", Returns[None]().awaited), None)
    assert_type(await job.step_async("a", Returns[dict[str, Any]]().awaited), dict[str, Any])
    assert_type(await job.step_async("a", Returns[list[Receipt]]().awaited), list[Receipt])
    assert_type(await job.step_async("a", Returns[datetime]().awaited), Any)
    assert_type(await job.step_async("a", Returns[Level]().awaited), Any)
    assert_type(await job.step_async("a", Returns[Model]().awaited), Any)
    assert_type(await job.step_async("a", Returns[tuple[int, int]]().awaited), Any)


async def arguments_are_checked(job: Job[dict[str, Any]]) -> None:
    assert_type(job.step("a", charge, 1, note="gift"), Receipt)
    assert_type(job.step("a", charge, job.json()["cents"]), Receipt)
    assert_type(await job.step_async("a", charge_async, job.json()["cents"]), Receipt)
    job.step("a", charge, "1")  # type: ignore[call-overload]
    await job.step_async("a", charge_async)  # type: ignore[call-overload]


async def other_callables_are_accepted(job: Job[object], fetch: Callable[[], Awaitable[int]]) -> None:
    assert_type(job.step("a", lambda: charge(1)), Receipt)
    assert_type(job.step("a", lambda: {"cents": 1}), dict[str, int])
    assert_type(job.step("a", lambda: datetime.now()), Any)
    assert_type(job.step("a", Point, 1), Any)
    assert_type(await job.step_async("a", lambda: charge_async(1)), Receipt)
    await job.step_async("a", fetch)
    job.step("a", print, "sent")
    job.step("a", lambda: print("sent"))
    job.step("a", sorted, [2, 1])
    job.step("a", lambda: {"cents": 1, "items": ["book"]})["items"].append("pen")


def annotations_are_checked(job: Job[Receipt]) -> None:
    time: str = job.step("a", datetime.now)
    receipt: Receipt = job.step("a", lambda: Receipt(cents=1))
    wrong: str = job.step("a", charge, 1)  # type: ignore[assignment]
    print(time, receipt, wrong)


async def a_job_without_a_type_has_the_same_rule(job: Job) -> None:
    assert_type(job.step("a", charge, 1), Receipt)
    assert_type(await job.step_async("a", charge_async, 1), Receipt)
    assert_type(job.step("a", Returns[datetime]().plain), Any)


async def options_keep_the_types(job: Job) -> None:
    assert_type(job.with_options(attempts_max=3, backoff=1).step("a", charge, 1), Receipt)
    assert_type(await job.with_options(stop=asyncio.Event()).step_async("a", charge_async, 1), Receipt)
    job.with_options(retries=3)  # type: ignore[arg-type]
