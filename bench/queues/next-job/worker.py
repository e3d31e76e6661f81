"""The benchmark's Python worker: `python3 worker.py URL`. `workers.ts` describes its input and output."""

import itertools
import json
import sys
import threading
import time
from typing import Any

from picomq_client import Client


def drain(client: Client, request: dict[str, Any]) -> float:
    first, last = request["firstTimed"], request["lastTimed"]
    stop = threading.Event()
    handled_counts = itertools.count(1)
    times: dict[int, float] = {}

    def handle(_job: object) -> None:
        count = next(handled_counts)
        if count in (first, last):
            times[count] = time.monotonic()
        if count == request["jobCount"]:
            stop.set()

    client.work(dict.fromkeys(request["queues"], handle), concurrency=request["slots"], stop=stop)
    return (times[last] - times[first]) * 1000


def main() -> None:
    client = Client(sys.argv[1])
    for line in sys.stdin:
        print(json.dumps(drain(client, json.loads(line))), flush=True)


main()
