"""Turns what a step's function has raised into the value of a `retry` or `failed` record, and the latter into a `StepError`."""

from __future__ import annotations

from ..._errors import StepError, StoredError
from ..._json import Document
from ..outcomes import cause_of, describe_causes, frames_of, message_of

CAUSE_DEPTH_MAX = 4
TEXT_CHARACTERS_MAX = 2000


def retry_value(attempt: int, error: BaseException, backoff_milliseconds: int | None) -> Document:
    """It has no traceback, because every later delivery reads all of a job's retries."""
    value: Document = {"attempt": attempt, "error": {"name": "Error", "message": _cut(describe_causes(error))}}
    return value if backoff_milliseconds is None else {**value, "backoffMs": backoff_milliseconds}


def failed_value(attempt: int, error: BaseException, origin: str | None = None) -> Document:
    """For a group of the failures of other steps, `origin` names the one that has failed last."""
    if isinstance(error, StepError):
        return {"attempt": attempt, "error": error_to_document(error.cause), "origin": error._origin}
    value: Document = {"attempt": attempt, "error": error_to_document(error)}
    return value if origin is None else {**value, "origin": origin}


def to_step_error(record: Document) -> StepError:
    value = record["value"]
    error = StepError(value["error"]["message"], step=record["name"], attempts=value["attempt"], cause=error_from_document(value["error"]))
    error._origin = value.get("origin", record["name"])
    return error


def error_to_document(error: BaseException, depth: int = 0, *, with_stack: bool = True) -> Document:
    """Other attributes are left out, because an HTTP client's error may hold the request with its credentials."""
    name = error.name if isinstance(error, StoredError) else type(error).__name__
    document: Document = {"name": _cut(name), "message": _cut(message_of(error))}
    code = _code_of(error)
    if isinstance(code, str):
        document["code"] = _cut(code)
    elif isinstance(code, int) and not isinstance(code, bool):
        document["code"] = int(code)
    if with_stack and (frames := frames_of(error)):
        # A long message must not push the frames out.
        heading = f"{document['name']}: {document['message']}"[: TEXT_CHARACTERS_MAX // 4]
        document["stack"] = _cut("\n".join([heading, *frames]))
    if (cause := cause_of(error)) is not None and depth < CAUSE_DEPTH_MAX:
        document["cause"] = error_to_document(cause, depth + 1, with_stack=with_stack)
    return document


def _code_of(error: BaseException) -> object:
    try:
        return getattr(error, "code", None)
    except Exception:
        return None


def error_from_document(document: Document, error_class: type[StoredError] = StoredError) -> StoredError:
    cause = error_from_document(document["cause"]) if "cause" in document else None
    return error_class(document["message"], name=document["name"], code=document.get("code"), stack=document.get("stack"), cause=cause)


def _cut(text: str) -> str:
    kept = text if len(text) <= TEXT_CHARACTERS_MAX else text[: TEXT_CHARACTERS_MAX - 1] + "…"
    return kept.encode("utf-8", "replace").decode()
