"""Refuses work that a job has already done as the other kind, after a deployment has turned a step into a call of children, or back.

Each kind looks only at its own records, so it would do the work again. A worker of 0.7.0 did run both. A job that has records of both
kinds therefore goes on.
"""

from __future__ import annotations

from typing import Literal

from ..._errors import PermanentError
from ..children.names import mistake_in_call
from . import checks
from .calls import ChildCall
from .records import Records


def mistake_if_was_call(name: str, records: Records) -> PermanentError | None:
    """Call it before the function of a step that has no stored value runs."""
    return checks.mistake(name, _describe_change("call", "step")) if records.children.has_begun(name) else None


def mistake_if_was_step(call: ChildCall, records: Records) -> PermanentError | None:
    """Call it before any child is sent."""
    if call.children.count == 0 or records.outcome_of(call.name) is None or records.children.has_begun(call.name):
        return None
    # That is a change of the list, which has another remedy.
    if call.children.is_list and may_have_been_empty_list(call.name, records):
        return None
    return mistake_in_call(call.name, _describe_change("step", "call"))


def may_have_been_empty_list(name: str, records: Records) -> bool:
    """A `call_each` without children is stored as a step with an empty list."""
    step = records.find("value", name)
    return step is not None and step.get("value") == []


def _describe_change(earlier_kind: Literal["step", "call"], kind: Literal["step", "call"]) -> str:
    sentences = [
        f"was a {earlier_kind} in an earlier delivery of this job, so its work would be done twice",
        f"Keep the {earlier_kind} for the jobs that were sent before the change, and then redrive this one",
        f"Or rename the {kind}, if every unfinished job should do the work again",
    ]
    return ". ".join(sentences)
