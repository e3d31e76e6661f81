"""The Python client of PicoMQ: jobs with progress, results and durable steps, and streams, topics and consumer groups.

Start with `Client`::

    from picomq_client import Client

    emails = Client("http://127.0.0.1:4437").queue("emails")
    emails.create()
    emails.send({"to": "ada@example.com"})
    emails.work(lambda job: print(job.json()), until_empty=True)

Times are seconds, or a `datetime.timedelta`. Each method that waits has a twin whose name ends in `_async`, which can be awaited and
cancelled.

`README.md`, next to this file, is a short guide, and says where the whole manual is.
"""

from ._client import Client
from ._erasure import ErasureStatus
from ._errors import JobError, JobWarning, LeaseLost, PermanentError, PicoError, RetryLater, Snooze, StepError, StoredError
from ._group.consumer import Consumer
from ._group.description import GroupMember, GroupStatus, GroupUnit
from ._group.group import Group
from ._job_handle import CallStep, ChildCounts, JobHandle, JobStatus, Step, Wait
from ._listing import Listing
from ._new_jobs import NewJob
from ._outbox import OutboxStatement
from ._payload import Payload
from ._queue.filters import SkippedJobs
from ._queue.finished import FinishedJob
from ._queue.jobs import DeadLetter, ListedJob
from ._queue.keys import KeyBacklog, QueueKeys
from ._queue.queue import Queue
from ._queue.removing import DiscardedResults
from ._queue.schedules import QueueSchedule, ScheduleRun
from ._queue.settings import QueueSettings, QueueSettingsInput
from ._queue.status import PausedKey, QueueReader, QueueStatus
from ._reader import Reader
from ._records import Record
from ._redrive import RedriveResult, SkippedCall, SkippedChildren
from ._stream import Stream
from ._topic.layout import HotKey, TopicDecision, TopicLayout, TopicSegment
from ._topic.listed_stream import ListedStream
from ._topic.settings import StreamSettings, StreamSettingsInput
from ._worker.batches.job_batch import JobBatch
from ._worker.cancellation import Cancellation
from ._worker.job import Job
from ._worker.step_runner import StepRunner

__all__ = [
    "CallStep",
    "Cancellation",
    "ChildCounts",
    "Client",
    "Consumer",
    "DeadLetter",
    "DiscardedResults",
    "ErasureStatus",
    "FinishedJob",
    "Group",
    "GroupMember",
    "GroupStatus",
    "GroupUnit",
    "HotKey",
    "Job",
    "JobBatch",
    "JobError",
    "JobHandle",
    "JobStatus",
    "JobWarning",
    "KeyBacklog",
    "LeaseLost",
    "ListedJob",
    "ListedStream",
    "Listing",
    "NewJob",
    "OutboxStatement",
    "PausedKey",
    "Payload",
    "PermanentError",
    "PicoError",
    "Queue",
    "QueueKeys",
    "QueueReader",
    "QueueSchedule",
    "QueueSettings",
    "QueueSettingsInput",
    "QueueStatus",
    "Reader",
    "Record",
    "RedriveResult",
    "RetryLater",
    "ScheduleRun",
    "SkippedCall",
    "SkippedChildren",
    "SkippedJobs",
    "Snooze",
    "Step",
    "StepError",
    "StepRunner",
    "StoredError",
    "Stream",
    "StreamSettings",
    "StreamSettingsInput",
    "TopicDecision",
    "TopicLayout",
    "TopicSegment",
    "Wait",
]
