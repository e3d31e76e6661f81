"""Tells a parent's dead letter whether a redrive of its child would still help.

A death can become final after the handler has got its error, and that error must be the same in every delivery. So it is not changed.
"""

from __future__ import annotations

from collections.abc import Callable
from weakref import WeakKeyDictionary

from ..._errors import JobError

FINAL_NOTE = (
    "its death is final, because this job has since stored a step, wait or call; a redrive cannot undo it, so rerun this job"
    " from the earliest step that it has compensated, or else from that call"
)

_checks: WeakKeyDictionary[JobError, Callable[[], bool]] = WeakKeyDictionary()


def track_finality(error: JobError, is_final: Callable[[], bool]) -> None:
    """`is_final` must not refer to the error, or neither would ever be freed."""
    _checks[error] = is_final


def note_on_finality(error: JobError) -> str:
    is_final = _checks.get(error)
    return f" ({FINAL_NOTE})" if is_final is not None and is_final() else ""
