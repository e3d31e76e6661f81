"""Starts an erasure and follows it.

Our request is followed by its id. Without one, as while the cluster has nodes of 0.11.0, the server shows only the latest erasure of a
name. A later one with the same history tag cannot have started before ours was gone.
"""

from __future__ import annotations

import base64
import dataclasses
import math
import time
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

from ._concurrency.scope import pause
from ._durations import Seconds, to_seconds
from ._errors import PicoError
from ._http.messages import JSON_HEADERS, Request, Response
from ._http.retries import RetryRule, retrying_for
from ._http.transport import Transport
from ._json import encode_json
from ._lazy_text import resolve_text
from ._new_records import Binary, checked_items
from ._paths import stream_path

Milestone = Literal["started", "unreadable", "gone"]
ErasedKeys = str | bytes | Iterable[str | bytes]

MILESTONES = ("started", "unreadable", "gone")
KEYS_MAX = 10_000
POLL_SECONDS = 0.5
REPEAT_ADVICE = "erase the keys again, which is safe"
STATUS_MEMBERS = ("id", "historyTag", "startedAtMs", "milestone", "stage", "keyCount", "recordCount", "note", "isFailing", "unreached")


@dataclass(frozen=True)
class ErasureStatus:
    """How far an erasure has come, as `Stream.erase` and `Stream.erasure_status` return it."""

    #: Requests that overlap share it. A later erasure with the same `history_tag` has a higher id, and starts only after this one is gone.
    id: int
    #: Changes when the name is deleted and created again, and with a restore or an accepted loss.
    history_tag: str
    #: In seconds since 1970.
    started_at: float
    #: From `unreadable` on, no request returns an erased record. With `gone`, the stores no longer have its bytes.
    milestone: Milestone
    #: What the erasure is working on, or waiting for.
    stage: str
    #: The number of different keys.
    key_count: int
    #: The stored records that have been erased so far.
    record_count: int
    #: What the stage is waiting for, or why it is failing. It is empty if there is nothing to report.
    note: str
    #: The note describes a failure. The stage is tried again until it succeeds.
    is_failing: bool
    #: The places where the records may still be afterwards, each with its remedy.
    unreached: tuple[str, ...]
    #: The copies that it removes, such as dead letters and finished jobs.
    reached: tuple[str, ...] = ()
    #: Identifies one request among those that overlap. It is None if the status describes all of them.
    request_id: int | None = None


def read_latest_erasure(
    transport: Transport, name: str, rule: RetryRule | None = None, request_id: int | None = None
) -> ErasureStatus | None:
    query = "" if request_id is None else f"?request={request_id}"
    try:
        return transport.call(Request("GET", _erase_path(name) + query), _read_status, rule)
    except PicoError as error:
        if error.response_headers.get("pico-subcode") != "no_erasure":
            raise
    return None


class EraseCall:
    """One call of `Stream.erase`."""

    def __init__(self, transport: Transport, name: str, timeout: Seconds | None) -> None:
        self._transport = transport
        self._name = name
        self._deadline = math.inf if timeout is None else time.monotonic() + to_seconds("timeout", timeout)

    def run(self, keys: ErasedKeys, until: Milestone) -> ErasureStatus:
        if until not in MILESTONES:
            raise ValueError(f"until is {until!r}; pass one of {', '.join(MILESTONES)}")
        status = self._start(Request("POST", _erase_path(self._name), encode_json({"keys_b64": _encode_keys(keys)}), JSON_HEADERS))
        try:
            return self._wait_until(status, until)
        except PicoError as error:
            error.outcome_unknown = True
            raise

    def _start(self, request: Request) -> ErasureStatus:
        """If the running erasure takes no more requests, this waits for it first.

        A lost response is not retried, because a second erasure would count no records.
        """
        retry_for = self._transport.retry_for
        while True:
            try:
                return self._transport.call(request, _read_status, _unless_it_may_have_started(self._retrying(retry_for)))
            except PicoError as error:
                if error.outcome_unknown:
                    error.args = (f"{error.args[0]}; {REPEAT_ADVICE}",)
                if error.response_headers.get("pico-subcode") != "erasure_running":
                    raise
            self._wait_while_running()
            retry_for = math.inf

    def _wait_while_running(self) -> None:
        while True:
            other = self._poll(f"another erasure of {self._name} is still running, so this one has not started")
            if other is None or other.milestone == "gone":
                return

    def _wait_until(self, status: ErasureStatus, until: Milestone) -> ErasureStatus:
        while MILESTONES.index(status.milestone) < MILESTONES.index(until):
            timeout_message = f"erasure {status.id} of {self._name} is not {until} yet, and goes on; follow it with erasure_status"
            latest = self._poll(timeout_message, status.request_id)
            if latest is None or latest.history_tag != status.history_tag:
                raise self._lost(status)
            is_ours = status.request_id is not None and latest.request_id == status.request_id
            # The server forgets the counts of a request some time after it is gone.
            is_replaced = (latest.key_count == 0 and latest.milestone == "gone") if is_ours else latest.id > status.id
            if is_replaced:
                return dataclasses.replace(status, milestone="gone", stage="done", note="", is_failing=False)
            if not is_ours and (latest.id != status.id or latest.started_at != status.started_at):
                raise self._lost(status)
            status = dataclasses.replace(latest, id=status.id, started_at=status.started_at)
        return status

    def _poll(self, timeout_message: str, request_id: int | None = None) -> ErasureStatus | None:
        """Outlasts any outage. Returns None if there is no erasure or no stream."""
        time_left = self._deadline - time.monotonic()
        if time_left <= 0:
            raise TimeoutError(timeout_message)
        pause(min(POLL_SECONDS, time_left))
        try:
            return read_latest_erasure(self._transport, self._name, self._retrying(math.inf), request_id)
        except PicoError as error:
            if error.is_temporary:
                raise TimeoutError(timeout_message) from error
            if error.code != "not_found":
                raise
        return None

    def _retrying(self, seconds: float) -> RetryRule:
        return retrying_for(min(seconds, self._deadline - time.monotonic()))

    def _lost(self, status: ErasureStatus) -> PicoError:
        problem = f"the server no longer shows erasure {status.id} of {self._name}, which has been deleted or restored meanwhile"
        return PicoError(f"{problem}; if it exists, {REPEAT_ADVICE}", code="unknown_outcome", outcome_unknown=True)


def _unless_it_may_have_started(rule: RetryRule) -> RetryRule:
    return lambda error, elapsed, next_pause: not error.outcome_unknown and rule(error, elapsed, next_pause)


def _erase_path(name: str) -> str:
    return f"/_sys/erase{stream_path(name)}"


def _encode_keys(keys: ErasedKeys) -> list[str]:
    """Text and bytes are iterable too, but each is one key."""
    is_one_key = isinstance(resolve_text(keys), str | Binary)
    items = [keys] if is_one_key else checked_items("erase", keys)
    encoded = [_encode_key(resolve_text(key), index) for index, key in enumerate(items)]
    if not encoded:
        raise ValueError("there is no key to erase; pass at least one")
    if len(encoded) > KEYS_MAX:
        raise ValueError(f"there are {len(encoded)} keys, the limit is {KEYS_MAX}; erase them in several calls")
    return encoded


def _encode_key(key: object, index: int) -> str:
    if not isinstance(key, str | Binary):
        raise TypeError(f"key {index} is of type {type(key).__name__}; pass the str or bytes with which the records were appended")
    data = key.encode() if isinstance(key, str) else bytes(key)
    if not data:
        raise ValueError(f"key {index} is empty; remove it")
    return base64.b64encode(data).decode()


def _read_status(response: Response) -> ErasureStatus:
    document = response.document(*STATUS_MEMBERS)
    if document["milestone"] not in MILESTONES:
        raise response.malformed("has an unknown milestone")
    return ErasureStatus(
        id=document["id"],
        history_tag=document["historyTag"],
        started_at=document["startedAtMs"] / 1000,
        milestone=document["milestone"],
        stage=document["stage"],
        key_count=document["keyCount"],
        record_count=document["recordCount"],
        note=document["note"],
        is_failing=document["isFailing"],
        unreached=tuple(document["unreached"]),
        reached=tuple(document.get("reached", ())),
        request_id=document.get("requestId"),
    )
