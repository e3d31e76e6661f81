"""Redrives dead jobs with their descendants."""

from __future__ import annotations

from dataclasses import dataclass

from ._errors import PicoError
from ._http.messages import JSON_HEADERS, Request
from ._http.transport import Transport
from ._json import Document, encode_json
from ._paths import queue_path


@dataclass(frozen=True)
class SkippedCall:
    """A call whose dead children a redrive has left alone."""

    #: The queue of the job that has made the call.
    queue: str
    #: That job's reference.
    ref: str
    #: The call's name.
    call: str
    #: The number of its dead children.
    dead: int


@dataclass(frozen=True)
class RedriveResult:
    """What `JobHandle.redrive` has done."""

    #: The number of jobs, including this one. It is 0 if the job was not dead.
    redriven: int
    #: The calls whose children stay dead, because their parent may have gone on without them, or newer jobs have taken their ids.
    skipped: tuple[SkippedCall, ...]


@dataclass(frozen=True)
class SkippedChildren:
    """The jobs that `Queue.redrive` has left dead."""

    count: int
    #: With `children`, the calls whose children in other queues are among them.
    calls: tuple[SkippedCall, ...]


def redrive_family(transport: Transport, queue: str, job: Document) -> RedriveResult:
    """Redrives the job with its descendants. If `job` is empty, it redrives those of all dead letters. Each request does one part."""
    members = job
    redriven = 0
    skipped: list[SkippedCall] = []
    is_response_lost = False

    def attempt() -> Document:
        nonlocal is_response_lost
        request = Request("POST", f"{queue_path(queue)}/family-redrive", encode_json(members), JSON_HEADERS)
        try:
            return transport.attempt(request).document("redriven", "unchanged", "skipped")
        except PicoError as error:
            is_response_lost = is_response_lost or error.outcome_unknown
            raise

    while True:
        part = transport.repeat(attempt)
        # The jobs that a repeat finds changed have been redriven by the request whose response was lost.
        redriven += part["redriven"] + (part["unchanged"] if is_response_lost else 0)
        skipped.extend(SkippedCall(call["queue"], call["ref"], call["call"], call["dead"]) for call in part["skipped"])
        if "next" not in part:
            return RedriveResult(redriven, tuple(skipped))
        members = {"cursor": part["next"]}
