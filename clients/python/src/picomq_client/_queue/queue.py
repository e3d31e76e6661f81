"""A work queue: its settings, its sends and its workers."""

from __future__ import annotations

from types import EllipsisType

from .._job_handle import JobHandle
from .._job_id import JobId
from .._value_types import Body
from .finished import FinishedJobMethods
from .jobs import JobMethods
from .keys import KeyMethods
from .managing import ManagingMethods
from .outbox import OutboxMethods
from .removing import RemovingMethods
from .scheduling import SchedulingMethods
from .sending import SendingMethods
from .working import WorkingMethods


class Queue(
    ManagingMethods,
    OutboxMethods[Body],
    SendingMethods[Body],
    WorkingMethods[Body],
    SchedulingMethods[Body],
    JobMethods[Body],
    FinishedJobMethods[Body],
    KeyMethods,
    RemovingMethods,
):
    """A handle to one queue, which `Client.queue` returns.

    With an annotation such as `Queue[Email]`, a type checker checks the values that are sent, and the handler.

    Its methods raise `PicoError`: with the code `not_found` if the queue does not exist, and with `transport` or `unavailable` if an outage
    outlasts the client's retries.
    """

    def __repr__(self) -> str:
        return f"<Queue {self.name!r}>"

    def job(self, ref: str | EllipsisType = ..., *, id: str | EllipsisType = ...) -> JobHandle:
        """Returns the handle of one job, without a request. Pass its reference, or the `id` that it was sent with.

        If no job has that id, `cancel` returns False, and the other methods raise `PicoError` with the code `not_found`.
        """
        if (ref is ...) == (id is ...):
            raise TypeError("job takes either a reference or an id, as in job(ref) or job(id='order-7')")
        return JobHandle(self._transport, self._result_waits, self.name, JobId(id) if ref is ... else ref)
