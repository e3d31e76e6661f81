"""The exceptions that the client raises, and those with which a handler decides what happens to its job."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ._durations import DELAY_MAX, Seconds, clamped_seconds


class PicoError(Exception):
    """A request was rejected, or the server could not be reached.

    Attributes:
        code: A stable name for the cause, such as `not_found`, `permission_denied` or `transport`. Match this, not the message.
        status: The HTTP status, or None if there was no response.
        outcome_unknown: True if the call may have taken effect despite the error.
        refs: After `send_many`, the references of the first jobs, which are certainly stored.
    """

    def __init__(
        self,
        message: str,
        *,
        code: str = "request_failed",
        status: int | None = None,
        outcome_unknown: bool = False,
        is_write: bool = False,
        is_temporary: bool = False,
        response_headers: Mapping[str, str] | None = None,
        response_document: Mapping[str, Any] | None = None,
    ) -> None:
        super().__init__(message)
        self.code = code
        self.status = status
        self.outcome_unknown = outcome_unknown
        self.refs: list[str] = []
        #: Whether the request could have stored anything. If so, the message says whether it did.
        self.is_write = is_write
        #: Whether the same request may succeed later.
        self.is_temporary = is_temporary
        #: The headers of the response, with their names in lower case.
        self.response_headers = dict(response_headers or {})
        #: The JSON object in the response, if it has one.
        self.response_document = dict(response_document or {})

    def __str__(self) -> str:
        message = super().__str__()
        if self.refs:
            rest = "some of the others may be" if self.outcome_unknown else "the others are not"
            return f"{message}; the first {len(self.refs)} are stored, and {rest}"
        if self.outcome_unknown:
            return f"{message}; the request may or may not have taken effect"
        return f"{message}; nothing was stored" if self.is_write else message


class JobError(Exception):
    """Raised by `JobHandle.result` and `Job.call` for a job that has ended without a result.

    Attributes:
        reason: `dead` for a dead letter, whose last error is the message. `removed` for a job that is no longer in its queue.
        outcome: How a removed job ended, if the queue knows: `succeeded`, `cancelled`, `purged` or `duplicate`. After `succeeded` its
            work is done, so do not send it again.
        child: The `queue` and the `ref` of the job, if the error comes from `call` or `call_each`.
    """

    child: Mapping[str, str] | None = None

    def __init__(
        self, message: str, *, reason: str = "removed", outcome: str | None = None, child: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(message)
        self.reason = reason
        self.outcome = outcome
        self.child = child


class StoredError(Exception):
    """What is stored of an exception that a step's function has raised. `str()` gives its message.

    Attributes:
        name: The name of its class, such as `ConnectionError`.
        code: Its attribute `code`, if that was a string or an integer.
        stack: Its traceback as text, innermost frame first.
        cause: The same for its `__cause__`.
    """

    def __init__(
        self,
        message: str,
        *,
        name: str = "Exception",
        code: str | int | None = None,
        stack: str | None = None,
        cause: StoredError | None = None,
    ) -> None:
        super().__init__(message)
        self.message = message
        self.name = name
        self.code = code
        self.stack = stack
        self.cause = cause
        self.__cause__ = cause


class StepError(Exception):
    """Raised by `Job.step` for a step that has failed its last attempt, or has raised `PermanentError`.

    It is built from the stored failure, so every delivery gets the same one. If the handler does not catch it, the job becomes a dead
    letter.

    Attributes:
        step: The step's name.
        attempts: How many attempts have failed.
        cause: What is stored of the last attempt's exception. Its class is not kept, so test `cause.name` or `cause.code`.
    """

    def __init__(self, message: str, *, step: str = "", attempts: int = 1, cause: StoredError | None = None) -> None:
        super().__init__(message)
        self.step = step
        self.attempts = attempts
        self.cause = cause or StoredError(message)
        self.__cause__ = self.cause
        #: The innermost step, if this one has only passed its failure on.
        self._origin = step
        #: The exception itself, for the log and Sentry, if this delivery has run the function.
        self._raised: BaseException | None = None


class JobWarning(Exception):
    """Passed to a worker's `on_error` for what is not a failed attempt, such as a cancelled job or a result that cannot be stored."""


class PermanentError(Exception):
    """Raise it if no retry can succeed. In a handler it makes the job a dead letter now, and in a step's function it fails that step."""


class RetryLater(Exception):
    """Raise it in a handler or a step's function to fail the attempt, and to retry after `delay` seconds instead of the backoff."""

    def __init__(self, message: str, delay: Seconds) -> None:
        super().__init__(message, delay)
        self.delay = clamped_seconds("the delay of RetryLater(message, delay)", delay, DELAY_MAX)

    def __str__(self) -> str:
        return str(self.args[0])


class Snooze(BaseException):
    """Raise it in a handler to run the job again after `delay` seconds, which is at most 30 days. The attempt does not count.

    `Job.sleep`, `Job.wait_for`, `Job.call` and `Job.call_each` raise it too when the job goes to sleep. So does `Job.step` for a backoff,
    and `__cause__` then has what the step's function has raised in this delivery. It is not an `Exception`, so that `except Exception`
    lets it pass.
    """

    def __init__(self, delay: Seconds) -> None:
        super().__init__(delay)
        self.delay = clamped_seconds("the delay of Snooze", delay, DELAY_MAX)

    def __str__(self) -> str:
        remedy = "nothing has failed, so re-raise this exception"
        return f"the job is snoozed for up to {self.delay:.10g} s, and its handler will run again; {remedy}"


class LeaseLost(BaseException):
    """Raised by a job's steps and waits after the job was cancelled, or when another worker may have it. Let it end the handler.

    It is not an `Exception`, so that `except Exception` lets it pass.
    """


class Halted(BaseException):
    """Ends a handler whose steps cannot go on because of an `Exception`, such as a mistake or a failed request.

    That exception is the attempt's outcome. It is no stored failure, so the handler's `except Exception` must not see it.
    """
