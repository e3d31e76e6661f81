"""How a delivery has ended, in the form that a settle takes."""

from __future__ import annotations

import json
import re
import traceback
from collections import deque
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from .._durations import to_milliseconds
from .._errors import JobError, PermanentError, RetryLater, StepError, StoredError
from .._json import Document
from .children.final_deaths import note_on_finality
from .leases import Lease

#: The server keeps no more of an error.
ERROR_CHARACTERS_MAX = 1000
#: A long message leaves this much to the traceback.
TRACEBACK_CHARACTERS_MIN = 300
SUMMARY_CHARACTERS_MIN = 150
CAUSES_MAX = 3
GROUP_MEMBERS_MAX = 3
GROUP_DEPTH_MAX = 4
CAUSE_SEPARATOR = ": "
#: These keep a request below the server's limit, even if JSON escapes every character of the errors.
OUTCOMES_MAX = 1000
FAILURES_MAX = 100
PACKAGE_DIRECTORY = str(Path(__file__).parent.parent)
#: A line of a stored stack that is a frame, in any client.
FRAME = re.compile(r"^ +at .*", re.MULTILINE)
#: These stored names explain nothing.
UNSHOWN_NAMES = ("Error", "PermanentError", "RetryLater", "RetryLaterError")

#: The exception groups whose members are being described, outermost first.
Groups = tuple[BaseException, ...]


@dataclass(frozen=True)
class Outcome:
    kind: Literal["ack", "release", "retry", "reject", "snooze"]
    lease: Lease
    error: str | None = None
    delay: float | None = None
    failed_step: str | None = None


def take_batch(waiting: deque[Outcome]) -> list[Outcome]:
    """Removes as many outcomes as one request can carry."""
    batch: list[Outcome] = []
    failure_count = 0
    while waiting and len(batch) < OUTCOMES_MAX and failure_count < FAILURES_MAX:
        batch.append(waiting.popleft())
        if batch[-1].error is not None:
            failure_count += 1
    return batch


def group_by_queue(outcomes: list[Outcome]) -> dict[str, list[Outcome]]:
    groups: dict[str, list[Outcome]] = {}
    for outcome in outcomes:
        groups.setdefault(outcome.lease.queue, []).append(outcome)
    return groups


def to_settlement(outcomes: list[Outcome]) -> Document:
    lists: Document = {}
    for outcome in outcomes:
        item: Document = {"receipt": outcome.lease.receipt}
        if outcome.error is not None:
            item["error"] = outcome.error
        if outcome.failed_step is not None:
            item["failedStep"] = outcome.failed_step.encode("utf-8", "replace").decode()
        if outcome.delay is not None:
            item["delayMs"] = to_milliseconds(outcome.delay)
        lists.setdefault(outcome.kind, []).append(outcome.lease.receipt if outcome.kind in ("ack", "release") else item)
    return lists


def describe_final_failure(step: str) -> str:
    """Returns the line with which a dead letter says that a redrive would only meet this step's failure again."""
    remedy = "a redrive cannot undo it, so rerun this job from the earliest step that it has compensated, or else from that step"
    return f"The failure of the step {json.dumps(step, ensure_ascii=False)} is final, because this job may have acted on it; {remedy}"


def describe_failure(error: BaseException, note: str | None = None) -> str:
    """Returns the text for a dead letter: the exception with its causes, any note, and then its frames, innermost first."""
    if isinstance(error, StepError):
        return describe_failure(error.cause, note)
    frames = frames_of(error)
    notes = [] if note is None else [note]
    reserved = (TRACEBACK_CHARACTERS_MIN if frames else 0) + (0 if note is None else len(note) + 1)
    summary = describe_causes(error, max(ERROR_CHARACTERS_MAX - reserved, SUMMARY_CHARACTERS_MIN))
    return "\n".join([summary, *notes, *frames])[:ERROR_CHARACTERS_MAX].encode("utf-8", "replace").decode()


def describe_causes(error: BaseException, characters_max: int = ERROR_CHARACTERS_MAX, groups: Groups = ()) -> str:
    chain = [error]
    while len(chain) <= CAUSES_MAX and (cause := cause_of(chain[-1], groups)) is not None:
        chain.append(cause.cause if isinstance(cause, StepError) else cause)
    return _join_within([summarize(link) for link in chain], characters_max)


def cause_of(error: BaseException, groups: Groups = ()) -> BaseException | None:
    """The message of an exception group does not say what has failed. So the text of its first members stands in for a cause."""
    members = members_of(error)[:GROUP_MEMBERS_MAX]
    if error.__cause__ is not None or not members:
        return error.__cause__
    # A member may have its own group as its cause, as after `raise group.exceptions[0] from group`.
    if len(groups) >= GROUP_DEPTH_MAX or any(group is error for group in groups):
        return None
    texts = [describe_causes(member.cause if isinstance(member, StepError) else member, groups=(*groups, error)) for member in members]
    return StoredError("; ".join(texts), name="Error")


def members_of(error: BaseException) -> list[BaseException]:
    """Returns the exceptions of a group, such as that of a task group, and none for any other exception."""
    members = getattr(error, "exceptions", None)
    return [member for member in members if isinstance(member, BaseException)] if isinstance(members, tuple) else []


def frames_of(error: BaseException) -> list[str]:
    """Returns a line for each frame of the user's code, innermost first."""
    if isinstance(error, StoredError):
        return FRAME.findall(error.stack or "")
    return [
        f"  at {frame.f_code.co_name} ({frame.f_code.co_filename}:{line})"
        for frame, line in reversed(list(traceback.walk_tb(error.__traceback__)))
        if not frame.f_code.co_filename.startswith(PACKAGE_DIRECTORY)
    ]


def _join_within(parts: list[str], characters_max: int) -> str:
    """Short parts stay whole, and the long ones share the rest equally. So a message that quotes a whole query cannot hide its cause."""
    remaining = characters_max - len(CAUSE_SEPARATOR) * (len(parts) - 1)
    lengths = sorted(len(part) for part in parts)
    while len(lengths) > 1 and lengths[0] <= remaining // len(lengths):
        remaining -= lengths.pop(0)
    share = remaining // len(lengths)
    return CAUSE_SEPARATOR.join(part if len(part) <= share else f"{part[: share - 1]}…" for part in parts)


def message_of(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        return "its message cannot be read"


def summarize(error: BaseException) -> str:
    message = message_of(error)
    if isinstance(error, JobError) and error.child is not None:
        message = f"child {error.child['ref']} in queue {error.child['queue']}{note_on_finality(error)}: {message}"
    name = error.name if isinstance(error, StoredError) else type(error).__name__
    # These only choose an outcome, so their names explain nothing.
    if message and (name in UNSHOWN_NAMES if isinstance(error, StoredError) else type(error) in (PermanentError, RetryLater)):
        return message
    return f"{name}: {message}" if message else name


def is_final(error: BaseException) -> bool:
    """Whether no retry can change this error. The stored failure of a step or a call would be the same in every delivery."""
    if members := members_of(error):
        return all(map(is_final, members))
    return isinstance(error, PermanentError | StepError) or (isinstance(error, JobError) and error.child is not None)


def only_error_of(error: BaseException) -> BaseException:
    """A task group wraps what its tasks raise. If that is a single exception, it chooses the outcome as it would without the group."""
    members = members_of(error)
    return only_error_of(members[0]) if len(members) == 1 else error
