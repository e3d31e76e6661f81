"""However many calls of `result` wait, their requests are bounded, and each call ends after its job."""

import asyncio
import json
import re
import threading
import time

import pytest

from picomq_client import Client, PicoError, _result_turns, _result_waits
from picomq_client._concurrency.scope import pause
from picomq_client._http.messages import Response
from support.waiting import WAIT_SECONDS_MAX, wait_until

#: The limit of polls, of first batches, of batches in turn, and of single reads.
SLOTS = 2
SLOT_SECONDS = 0.02
CALLS = 30


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    monkeypatch.setattr(_result_waits, "POLLS_MAX", SLOTS)
    monkeypatch.setattr(_result_waits, "FIRST_BATCHES_IN_FLIGHT_MAX", SLOTS)
    monkeypatch.setattr(_result_turns, "BATCH_JOBS_MAX", 5)
    for kind in ("BATCH", "READ"):
        monkeypatch.setattr(_result_turns, f"{kind}_SLOTS", SLOTS)
        monkeypatch.setattr(_result_turns, f"{kind}_SLOT_SECONDS", SLOT_SECONDS)


class SimulatedServer:
    """A job's result is its number. A poll of a job that has not ended lasts for its whole wait."""

    def __init__(self, mode):
        self.mode = mode
        self.ended = set()
        self.polled = set()
        self.counts = {"batch": 0, "read": 0, "poll": 0}
        self.in_flight = 0
        self.in_flight_max = 0
        self._lock = threading.Lock()
        self._client = Client("http://127.0.0.1:1")
        self._client._transport.attempt = self._attempt

    def start(self, numbers, **options):
        queue = self._client.queue("q")
        return [asyncio.create_task(queue.job(f"q-0-{number}-5").result_async(**options)) for number in numbers]

    def _attempt(self, request):
        kind = "batch" if request.body else "poll" if request.wait else "read"
        with self._lock:
            self.counts[kind] += 1
            self.in_flight += 1
            self.in_flight_max = max(self.in_flight_max, self.in_flight)
        try:
            return Response(request, request.path, 200, {}, json.dumps(self._respond(kind, request)).encode())
        finally:
            with self._lock:
                self.in_flight -= 1

    def _respond(self, kind, request):
        numbers = [int(number) for number in re.findall(r"q-0-(\d+)-5", f"{request.path} {request.body}")]
        if kind == "poll":
            self.polled.update(numbers)
        if self.mode == "unavailable" or (self.mode == "older" and kind == "batch"):
            raise PicoError("injected", status=404 if self.mode == "older" else 503, is_temporary=True)
        if kind == "batch":
            return {"responses": [{"status": "alone"} if self.mode == "alone" else self._item(number) for number in numbers]}
        if numbers[0] not in self.ended:
            pause(request.wait)
        return {"events": [], "next": 0, **self._item(numbers[0])}

    def _item(self, number):
        return {"status": "ended", "end": {"type": "result", "value": number}} if number in self.ended else {"status": "open"}


async def take_all_polls(server):
    tasks = server.start(range(CALLS, CALLS + SLOTS))
    await asyncio.to_thread(wait_until, lambda: len(server.polled) == SLOTS)
    return tasks


@pytest.mark.parametrize("mode", ["healthy", "alone", "older", "unavailable"])
def test_requests_are_bounded_and_no_call_starves(mode):
    server = SimulatedServer(mode)

    async def run():
        started_at = time.monotonic()
        slow = await take_all_polls(server)
        tasks = server.start(range(CALLS))
        await asyncio.to_thread(wait_until, lambda: server.counts["batch"] >= 20 or len(server.polled) > SLOTS)
        await asyncio.sleep(0.3)
        counts = dict(server.counts)
        paced_max = SLOTS * (1 + (time.monotonic() - started_at) / SLOT_SECONDS)
        assert server.in_flight_max <= 4 * SLOTS
        assert len(server.polled) == SLOTS
        assert counts["batch"] <= paced_max + (CALLS + SLOTS) * _result_waits.BATCHES_MAX
        assert counts["read"] <= (paced_max if mode in ("alone", "older") else 0)

        server.mode = "healthy" if mode == "unavailable" else mode
        server.ended.update(range(CALLS))
        assert await asyncio.wait_for(asyncio.gather(*tasks), WAIT_SECONDS_MAX) == list(range(CALLS))
        assert not any(task.done() for task in slow)

    asyncio.run(run())


@pytest.mark.parametrize("mode", ["healthy", "alone", "unavailable"])
def test_calls_without_a_poll_time_out_and_take_the_polls_of_cancelled_calls(mode, monkeypatch):
    monkeypatch.setattr(_result_turns, "LAST_RESPONSE_SECONDS", WAIT_SECONDS_MAX)
    server = SimulatedServer(mode)

    async def run():
        slow = await take_all_polls(server)
        outcomes = await asyncio.gather(*server.start(range(CALLS), timeout=0.2), return_exceptions=True)
        assert [type(outcome) for outcome in outcomes] == [TimeoutError] * CALLS

        server.mode = "healthy"
        server.ended.update(range(10))
        assert await asyncio.gather(*server.start(range(10), timeout=0)) == list(range(10))

        [later] = server.start([10])
        slow[0].cancel()
        await asyncio.to_thread(wait_until, lambda: 10 in server.polled)
        later.cancel()

    asyncio.run(run())
