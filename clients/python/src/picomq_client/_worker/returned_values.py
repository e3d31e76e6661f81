"""The JSON form of what a handler returns or reports, and of what a step's function returns.

`test/client/queue/value-cases.json` has the rules, which the TypeScript client shares.
"""

from __future__ import annotations

from typing import Any

from .._errors import JobError, StepError
from .._json import Document, encode_json
from .._stored_bytes import bytes_to_document, restore_bytes
from .steps.stored_errors import error_from_document, error_to_document

#: Marks an exception in a step's value. The handler must get an exception again, or it would take a failure in a list for a result.
ERROR_MARK = "picoError"


def encode_returned(value: object) -> bytes:
    """Encodes a result or a report. Unlike a body, it may have bytes and exceptions among its parts."""
    return encode_json(value, _to_document)


def encode_step_value(value: object) -> bytes:
    return encode_json(value, _to_marked_document)


def restore_step_value(value: object) -> Any:
    return restore_bytes(value, _restore_error)


def _to_document(part: object) -> Document | None:
    if isinstance(part, bytes | bytearray | memoryview):
        return bytes_to_document(bytes(part))
    # A handler may return what `call_each` has given it, or `asyncio.gather` with `return_exceptions`.
    if isinstance(part, JobError):
        members = {"name": "JobError", "message": str(part), "reason": part.reason, "outcome": part.outcome, "child": part.child}
        return {name: member for name, member in members.items() if member is not None}
    if not isinstance(part, BaseException):
        return None
    # A result often goes on to a user, who should not see the program's files.
    document = error_to_document(part, with_stack=False)
    return {**document, "step": part.step, "attempts": part.attempts} if isinstance(part, StepError) else document


def _to_marked_document(part: object) -> Document | None:
    document = _to_document(part)
    return {**document, ERROR_MARK: True} if document is not None and isinstance(part, BaseException) else document


def _restore_error(document: Document) -> Exception | None:
    if document.get(ERROR_MARK) is not True:
        return None
    if "reason" in document:
        return JobError(document["message"], reason=document["reason"], outcome=document.get("outcome"), child=document.get("child"))
    if "step" in document:
        cause = error_from_document(document.get("cause", document))
        return StepError(document["message"], step=document["step"], attempts=document["attempts"], cause=cause)
    return error_from_document(document)
