"""The methods that run a step, which a job shares with the result of its `with_options`."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, ParamSpec, overload

from .._value_types import JsonValue, Value
from .steps import calling

P = ParamSpec("P")


class StepRunner:
    """Runs steps of a job. `Job` is one, and `Job.with_options` returns one."""

    def _step_context(self) -> calling.StepContext:
        raise NotImplementedError

    @overload
    def step(self, name: str, function: Callable[P, JsonValue], /, *args: P.args, **kwargs: P.kwargs) -> JsonValue: ...

    @overload
    def step(self, name: str, function: Callable[P, Value], /, *args: P.args, **kwargs: P.kwargs) -> Any: ...

    def step(self, name: str, function: Callable[P, object], /, *args: P.args, **kwargs: P.kwargs) -> Any:
        """Calls the function with these arguments and stores its value as JSON, unless an earlier delivery of the job has.

        If the worker dies before the value is stored, the function is called again. So give its effect an idempotency key, such as
        `first_ref` with the name. If the function raises, it is retried after a backoff, during which the job may sleep.

        Args:
            name: Unique within the job. In a loop, add the item's id.
            function: Returns a value of up to 1 MiB that JSON can represent.

        Returns:
            The stored value, as parsed JSON even in the first run. So a tuple comes back as a list, and a date as text. Its static type
            is the function's if JSON preserves that, and otherwise `Any`.

        Raises:
            StepError: The step has failed its last attempt, or has raised `PermanentError`. That is stored, so the handler may catch it
                and compensate. No other `Exception` comes from a step.
        """
        return calling.step(self._step_context(), name, function, args, kwargs)

    @overload
    async def step_async(
        self, name: str, function: Callable[P, Coroutine[Any, Any, JsonValue]], /, *args: P.args, **kwargs: P.kwargs
    ) -> JsonValue: ...

    @overload
    async def step_async(self, name: str, function: Callable[P, JsonValue], /, *args: P.args, **kwargs: P.kwargs) -> JsonValue: ...

    @overload
    async def step_async(self, name: str, function: Callable[P, Value], /, *args: P.args, **kwargs: P.kwargs) -> Any: ...

    async def step_async(self, name: str, function: Callable[P, object], /, *args: P.args, **kwargs: P.kwargs) -> Any:
        """Like `step`, for an `async def` handler. The function runs on the event loop, and may be an `async def` too.

        Cancel the task of a step that has lost a race, which also ends its retries. Any other cancel stores no outcome, so no further step
        starts in that delivery. To go on after a timeout, put that inside the function.
        """
        return await calling.step_async(self._step_context(), name, function, args, kwargs)
