"""Runs the task that the arguments name, and prints its CPU time and the tally of the events that it has handled."""

import gc
import json
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

Event = dict[str, Any]

INPUT: dict[str, Any] = json.loads(sys.argv[2])

tally = {"count": 0, "cents": 0}
#: A task may leave its events here as JSON. They are counted after the measurement.
bodies: list[bytes] = []
_tally_lock = threading.Lock()


def load_events() -> list[Event]:
    with Path(INPUT["file"]).open(encoding="utf-8") as lines:
        return [json.loads(line) for line in lines]


def count(events: list[Event]) -> None:
    with _tally_lock:
        tally["count"] += len(events)
        tally["cents"] += sum(event["cents"] for event in events)


def run_task(*tasks: Callable[[], None]) -> None:
    task = next(task for task in tasks if task.__name__ == sys.argv[1])
    # Otherwise each full collection would walk the loaded events.
    gc.freeze()
    before = time.process_time()
    task()
    cpu_seconds = time.process_time() - before
    count([json.loads(body) for body in bodies])
    print(json.dumps({"cpuSeconds": cpu_seconds, **tally}))
