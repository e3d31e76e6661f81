"""Decides from a queue's description which jobs keep a worker with `until_empty` or `until_idle` from stopping."""

from __future__ import annotations

from .._json import Document


def has_unfinished_jobs(status: Document) -> bool:
    return bool(status["ready"] + status["leased"] + status["delayed"] > 0)


def has_live_jobs(status: Document) -> bool:
    """Leaves out the children that wait for a dead parent. Like that parent, they need an operator."""
    return has_unfinished_jobs({**status, "ready": status["ready"] - status.get("childrenOfDeadParents", 0)})


def has_due_jobs(status: Document) -> bool:
    """A job that only waits for a rate is due. One that waits for a sleeping job of its key, or for the end of a pause, is not."""
    return bool(status["runnable"] > 0 and not status["paused"])
