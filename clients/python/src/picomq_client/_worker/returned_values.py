"""The JSON form of what a handler returns or reports, and of what a step's function returns.

`test/client/queue/value-cases.json` has the rules, which the TypeScript client shares.
"""

from __future__ import annotations

from typing import Any

from .._errors import JobError, PermanentError, StepError, StoredError
from .._json import Document, encode_json
from .._stored_bytes import convert_bytes, restore_bytes
from .steps.stored_errors import error_from_document, error_to_document

#: Marks an exception within a value, so that the server can hide it from a signed URL, and a step can return an exception again.
ERROR_MARK = "picoError"


class _StoredPermanentError(StoredError, PermanentError):
    """A `PermanentError` from a step's value. It is still permanent if the handler raises it."""


def encode_returned(value: object) -> bytes:
    """Encodes a result or a report. Unlike a body, it may have bytes and exceptions among its parts."""
    return encode_json(value, _to_document)


def encode_step_value(value: object) -> bytes:
    return encode_json(value, _to_marked_document)


def restore_step_value(value: object) -> Any:
    return restore_bytes(value, _restore_error)


def _to_document(part: object) -> Document | None:
    # A handler may return what `call_each` has given it, or `asyncio.gather` with `return_exceptions`.
    # The server knows a `JobError` by its name, so a result needs no mark for it.
    if isinstance(part, JobError):
        members = {"name": "JobError", "message": str(part), "reason": part.reason, "outcome": part.outcome, "child": part.child}
        return {name: member for name, member in members.items() if member is not None}
    if not isinstance(part, BaseException):
        return convert_bytes(part)
    # A result often goes on to a user, who should not see the program's files.
    document = {**error_to_document(part, with_stack=False), ERROR_MARK: True}
    return {**document, "step": part.step, "attempts": part.attempts} if isinstance(part, StepError) else document


def _to_marked_document(part: object) -> Document | None:
    document = _to_document(part)
    if document is None or not isinstance(part, BaseException):
        return document
    return {**document, ERROR_MARK: True, **({"permanent": True} if isinstance(part, PermanentError) else {})}


def _restore_error(document: Document) -> Exception | None:
    """The handler must get an exception again, or it would take a failure in a list for a result. Other data may have the mark too."""
    if document.get(ERROR_MARK) is not True or not _is_stored_error(document):
        return None
    if "reason" in document:
        return JobError(document["message"], reason=document["reason"], outcome=document.get("outcome"), child=document.get("child"))
    if "step" in document:
        cause = error_from_document(document.get("cause", document))
        return StepError(document["message"], step=document["step"], attempts=document.get("attempts", 1), cause=cause)
    return error_from_document(document, _StoredPermanentError if document.get("permanent") is True else StoredError)


def _is_stored_error(value: object) -> bool:
    if not isinstance(value, dict) or not isinstance(value.get("name"), str) or not isinstance(value.get("message"), str):
        return False
    return "cause" not in value or _is_stored_error(value["cause"])
