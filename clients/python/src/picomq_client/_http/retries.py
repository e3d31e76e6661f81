"""Repeats a request through an outage, with exponential backoff and jitter, and no sooner than a busy node's `Retry-After`."""

from __future__ import annotations

import email.utils
import random
import time
from collections.abc import Callable
from typing import TypeVar

from .._concurrency.scope import pause
from .._errors import PicoError
from .._log import log
from .error_responses import is_node_stopping

T = TypeVar("T")

PAUSE_SECONDS_MIN = 0.05
#: Short, so that requests resume soon after a failover.
PAUSE_SECONDS_MAX = 1.0
#: A stopping node asks for a second, the least that `Retry-After` can say, but another node usually has its streams much sooner. So for
#: this long, only the backoff applies.
HANDOVER_SECONDS = 4.0
#: For that long, the pause after a broken connection or a stopping node also stops growing at this failure, which has 0.1 to 0.2 s.
HANDOVER_FAILURES_MAX = 3
#: A shorter outage, such as a failover, is not worth a warning.
QUIET_SECONDS = 2.0
WARNING_INTERVAL_SECONDS = 60.0

#: It is independent of the program's `random.seed`, and a child of a `fork` does not repeat its parent's numbers.
system_random = random.SystemRandom()

#: Gets the error, the seconds since the first failure, and the next pause. Returns whether to try again.
RetryRule = Callable[[PicoError, float, float], bool]


def retrying_for(seconds: float) -> RetryRule:
    """Returns the rule that retries temporary errors for this long."""
    return lambda error, elapsed, next_pause: error.is_temporary and elapsed + next_pause <= seconds


def backoff(failures: int) -> float:
    longest = min(PAUSE_SECONDS_MIN * 2.0 ** min(failures - 1, 16), PAUSE_SECONDS_MAX)
    return system_random.uniform(longest / 2, longest)


def pause_after(error: PicoError, failures: int, failing_seconds: float) -> float:
    is_node_gone = error.code == "transport" or is_node_stopping(error)
    if is_node_gone and failing_seconds < HANDOVER_SECONDS:
        return backoff(min(failures, HANDOVER_FAILURES_MAX))
    return backoff(failures) + _retry_after(error)


class Retries:
    """The retries of one client. They share one warning a minute, however many calls an outage holds up."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._warned_at: float | None = None
        self.has_had_response = False

    def note_response(self) -> None:
        self.has_had_response = True

    def repeat(self, attempt: Callable[[], T], rule: RetryRule) -> T:
        """Returns what `attempt` returns. Raises its last error once the rule says so, with the outcome of all attempts."""
        failures = 0
        first_failure_at = 0.0
        may_have_taken_effect = False
        while True:
            try:
                return attempt()
            except PicoError as error:
                now = time.monotonic()
                if failures == 0:
                    first_failure_at = now
                failures += 1
                may_have_taken_effect = may_have_taken_effect or error.outcome_unknown
                next_pause = pause_after(error, failures, now - first_failure_at)
                if not rule(error, now - first_failure_at, next_pause):
                    error.outcome_unknown = may_have_taken_effect
                    raise
                is_first_contact = error.code == "transport" and not self.has_had_response
                if is_first_contact or now + next_pause - first_failure_at >= QUIET_SECONDS:
                    self._warn(error, now, is_first_contact=is_first_contact)
            pause(next_pause)

    def _warn(self, error: PicoError, now: float, *, is_first_contact: bool) -> None:
        """If the client has never had a response, the cause is usually a node that was not started, or a wrong URL."""
        if self._warned_at is not None and now - self._warned_at < WARNING_INTERVAL_SECONDS:
            return
        self._warned_at = now
        if is_first_contact:
            remedy = 'start a node with "pico serve", or check the URL'
            log.warning("waiting for PicoMQ at %s, and retrying after a failed request: %s; %s", self._url, error.args[0], remedy)
        else:
            log.warning("retrying after a failed request: %s", error.args[0])


def _retry_after(error: PicoError) -> float:
    """Returns the seconds that the response asks for, as a number or as a date, or 0."""
    text = error.response_headers.get("retry-after", "").strip()
    if text.isdecimal():
        return float(text)
    try:
        return max(0.0, email.utils.parsedate_to_datetime(text).timestamp() - time.time())
    except ValueError:
        return 0.0
