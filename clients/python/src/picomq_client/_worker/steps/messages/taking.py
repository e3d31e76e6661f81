"""The handler's side of `next`, for a thread and for a task. It checks each offered body, because `parse` is the handler's code."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from types import FrameType
from typing import Any

from ...._durations import Seconds
from ...._errors import Halted
from .. import calling, checks
from ..calls import Offer, Reply
from ..delivery import Delivery
from .next_call import NextCall

BodyParser = Callable[[Any], object]


class Taking:
    """Admits the call. Then use `wait` or `wait_async`, as its caller does."""

    def __init__(self, delivery: Delivery, call: NextCall, timeout: Seconds | None, parse: BodyParser | None, frame: FrameType) -> None:
        self._delivery = delivery
        self._call = call
        self._parse = parse
        #: The last body that has passed, and what it became. A parser may have changed the body itself.
        self._accepted: tuple[object, object] | None = None

        call.checks_bodies = parse is not None

        def check_arguments() -> None:
            call.check_caller(frame)
            checks.check_parser(call.name, parse)
            call.milliseconds = checks.wait_milliseconds(call.name, timeout)

        delivery.admit(call, calling.current_step.get(), check_arguments)

    def wait(self) -> Any:
        try:
            while isinstance(reply := calling.next_reply(self._delivery, self._call), Offer):
                self._answer(reply)
        # A signal handler has raised this, as a timer's does.
        except Exception:
            self._delivery.abandon_next(self._call)
            raise
        return self._result_of(reply)

    async def wait_async(self) -> Any:
        try:
            while isinstance(reply := await calling.next_reply_async(self._delivery, self._call), Offer):
                self._answer(reply)
        except asyncio.CancelledError:
            self._delivery.abandon_next(self._call)
            raise
        return self._result_of(reply)

    def _answer(self, offer: Offer) -> None:
        try:
            self._accepted = (offer.value, self._parsed(offer.value))
        except Exception as rejection:
            self._delivery.answer_offer(self._call, offer, rejection)
        except BaseException:
            self._delivery.cancel(self._call)
            raise
        else:
            self._delivery.answer_offer(self._call, offer, None)

    def _parsed(self, body: object) -> object:
        parsed = body if self._parse is None else self._parse(body)
        if parsed is None:
            raise ValueError("parse has returned None, which would look like a timeout; return the parsed body")
        return parsed

    def _result_of(self, reply: Reply) -> Any:
        body = calling.unwrap(reply)
        if body is None:
            return None
        if self._accepted is not None and body is self._accepted[0]:
            return self._accepted[1]
        try:
            return self._parsed(body)
        # An earlier delivery has taken this body. A newer check fails the attempt, and an `except` must not drop the message.
        except Exception as error:
            self._delivery.refuse(self._call, error)
            raise Halted(error) from None
