"""The handlers of `processes.ts`. Each prints a line with the time at which it has done its work, and its process's peak memory."""

import json
import os
import resource
import time

from picomq_client import Client

BUFFER_BYTES = 20 * 1024 * 1024


def handle(job):
    kind = job.json()["job"]
    _value = sum(number * number for number in range(1_500_000)) if kind == "computes" else b"x" * BUFFER_BYTES
    line = json.dumps({"atSeconds": time.time(), "peakKib": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss})
    os.write(1, f"{line}\n".encode())
    if kind == "fails":
        raise ValueError("the image is corrupt")
    if kind == "sleeps":
        job.sleep("pause", 1)


handlers = {Client(os.environ["PICO_ENDPOINT"]).queue("jobs"): handle}
